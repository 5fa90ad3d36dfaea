package doctor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// The fixes here change a user or its account. For a JWT user they are commands of nsc, because the server's file has neither.

// denyOthers begins the step without which any user of the account could publish the events of a new table.
const denyOthers = "to keep other users from publishing to new subjects, also"

// permit returns the steps that give the user the bridge's permissions.
func permit(cfg *config.Config, jwt *natsuser.JWT, need *grants.Permissions) []Step {
	switch {
	case jwt == nil:
		first, rest, _ := strings.Cut(need.Block(""), "\n")
		return []Step{
			step(NATSConf, "%s\n  # Only for the bridge's user, because these let a user publish events.\n%s", first, rest),
			step(Do, "%s take default_permissions from tidegate init --nats", denyOthers),
		}
	case jwt.Scope != "":
		return permitScope(jwt)
	}
	return permitJWT(cfg, jwt, need)
}

// permitScope prints no command to copy, because the key may also sign an operator or a consumer.
func permitScope(jwt *natsuser.JWT) []Step {
	return []Step{
		step(Do, "the user has the permissions of the scoped signing key %s. If that key signs other users too, give the bridge's user a key of its own, "+
			"because its permissions let a user publish events", jwt.Scope),
		step(Do, "add the bridge's lists in tidegate init --nats --format nsc to its key, with nsc edit signing-key and then nsc push, or at your provider"),
	}
}

// permitJWT cures the bridge without a push: the permissions are in the user's JWT, which only the .creds file holds.
func permitJWT(cfg *config.Config, jwt *natsuser.JWT, need *grants.Permissions) []Step {
	user := "--account " + jwt.Account + " --name " + shquote.Word(jwt.Name)
	file := cmp.Or(cfg.NATS.CredsFile, jwt.Name+".creds")

	fix := []Step{step(Do, "only if %s is the bridge's user, run these commands, because they let it publish events", jwt.Name)}
	if denied := slices.Concat(inTheWay(jwt.DeniedPublish, need.Publish), inTheWay(jwt.DeniedSubscribe, need.Subscribe)); len(denied) > 0 {
		fix = append(fix, step(NATS, "nsc edit user %s --rm %s", user, grants.NSCList(denied))) // on its own, or it would undo what is allowed with it
	}
	return append(fix,
		step(NATS, "nsc edit user %s %s", user, strings.Join(need.NSCFlags(), " ")),
		step(NATS, "nsc generate creds %s --output-file %s", user, shquote.Word(file)),
		step(Do, "give that file to each bridge, which then goes on by itself"),
		step(Do, "%s run the script of tidegate init --nats --format nsc, and nsc push", denyOthers))
}

// inTheWay returns the denied subjects that take away a required permission, or a part of it.
func inTheWay(denied []string, need []grants.Subject) (list []string) {
	for _, d := range denied {
		blocks := func(s grants.Subject) bool {
			return !s.IsOptional() && wildcard.Intersect(d, s.Name) != ""
		}
		if slices.ContainsFunc(need, blocks) {
			list = append(list, d)
		}
	}
	return list
}

// addUsers returns the steps that set up tidegate's users, and restrict all others.
func addUsers(jwt *natsuser.JWT) []Step {
	if jwt == nil {
		return []Step{step(Command, "tidegate init --nats")}
	}
	return []Step{
		step(Command, "tidegate init --nats --format nsc"),
		step(Do, "run that script, give the bridge its new .creds file, and then run nsc push"),
	}
}

// enableJetStream returns the steps that give the user's account JetStream.
func enableJetStream(jwt *natsuser.JWT) []Step {
	if jwt == nil {
		return []Step{step(NATSConf, "jetstream: enabled")}
	}
	return []Step{
		step(NATS, "nsc edit account --name %s --js-disk-storage=-1", jwt.Account),
		step(NATS, "nsc push --account %s", jwt.Account),
		step(Do, "if the account has --disallow-bearer or --wildcard-exports=false, repeat that flag in the first command: nsc resets it otherwise"),
	}
}
