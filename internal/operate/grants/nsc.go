package grants

import (
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// nscStart begins the script. Its parentheses keep set -e from ending a shell into which the script is pasted.
const nscStart = `# The users of tidegate, and what all other users must not do. Printed by "tidegate init --nats --format nsc".
# Run it with sh. It changes the account that "nsc env" shows, which must be the one that has the streams.
# You can run it again. It adds what is missing, and removes nothing, because another bridge may need the other permissions.
# Then give each program its new .creds file, which holds its permissions, and run "nsc push". See "Operator mode" in docs/security.md.
# A scoped signing key refuses permissions for a single user. Give the lists below to one such key for each user instead.
(
set -e
has_user() { nsc describe user --name "$1" >/dev/null 2>&1; }
is_on() { if [ "$(nsc describe account --field "nats.limits.$1")" = true ]; then echo true; else echo false; fi; }
`

// NSC returns a shell script that sets the same up with nsc, for a server in operator mode. It can be run again: a user that exists keeps
// its key, and gains the permissions that it lacks.
func (p *Permissions) NSC() string {
	return nscStart +
		"\n# The bridge.\n" + p.nscRequired() +
		"\n# For people who run \"tidegate parked\" and \"tidegate console\".\n" + p.Operator.nscRequired() +
		"\n# Two more users are optional. To add one, remove the ## before its line. One that exists is brought up to date.\n" +
		"# For \"tidegate deliver\", the Go package inbox and other consumers. It reads events, and cannot publish any.\n" + p.Consumer.nscOptional() +
		"\n# For \"nats stream edit\", \"nats stream rm\" and \"nats kv del\".\n" + p.Administrator.nscOptional() +
		"\n# For every user of the account that has no permissions of its own, even an administrator.\n" + p.nscOthers() +
		p.nscSizeWarning() + ")\n"
}

// nscSizeWarning returns a command that warns if the bridge's JWT, which is the largest, may not fit into the line with which a client logs in.
func (p *Permissions) nscSizeWarning() string {
	const (
		defaultLimit = 4096 // max_control_line of nats-server
		restOfLine   = 1100 // the other claims, two signatures and the client's options
	)
	subjects, _ := json.Marshal(names(slices.Concat(p.Publish, p.Subscribe))) // strings do not fail
	size := restOfLine + base64.RawURLEncoding.EncodedLen(len(subjects))
	if size <= defaultLimit {
		return ""
	}

	warning := fmt.Sprintf("The login of the bridge takes about %d bytes. Set max_control_line to %d on each nats-server before 2.15.4: its default is %d.", size, 2*size, defaultLimit)
	return "\necho " + shquote.Quoted(warning) + " >&2\n"
}

func (u *User) nscRequired() string {
	return u.nscAdd() + u.nscEdit("")
}

func (u *User) nscOptional() string {
	return commentedOut(u.nscAdd()) + "if has_user " + shquote.Quoted(u.Name) + "; then\n" + u.nscEdit("  ") + "fi\n"
}

func (u *User) nscAdd() string {
	return fmt.Sprintf("has_user %[1]s || nsc add user --name %[1]s\n", shquote.Quoted(u.Name))
}

func (u *User) nscEdit(indent string) string {
	return continued(indent, append([]string{"nsc edit user --name " + shquote.Quoted(u.Name)}, u.NSCFlags()...)...)
}

// NSCFlags returns the flags with which nsc allows the user's subjects, quoted for a shell.
func (u *User) NSCFlags() []string {
	return []string{"--allow-pub " + NSCList(names(u.Publish)), "--allow-sub " + NSCList(names(u.Subscribe))}
}

func (p *Permissions) nscOthers() string {
	return "# The last two flags repeat settings of the account, which nsc would reset otherwise.\n" +
		continued("", "nsc edit account", "--deny-pub "+NSCList(names(p.OthersPublish)), "--deny-sub "+NSCList(names(p.OthersSubscribe)),
			`--disallow-bearer="$(is_on disallow_bearer)" --wildcard-exports="$(is_on wildcards)"`)
}

// continued returns a shell command that takes several lines.
func continued(indent string, lines ...string) string {
	return indent + strings.Join(lines, " \\\n  "+indent) + "\n"
}

func names(subjects []Subject) []string {
	list := make([]string, len(subjects))
	for i, s := range subjects {
		list[i] = s.Name
	}
	return list
}

// NSCList returns subjects as one argument of nsc, which reads it as CSV.
func NSCList(subjects []string) string {
	var line strings.Builder
	_ = csv.NewWriter(&line).WriteAll([][]string{subjects}) // a Builder does not fail
	return shquote.Quoted(strings.TrimSuffix(line.String(), "\n"))
}
