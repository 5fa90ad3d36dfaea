package grants

import (
	"encoding/csv"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// nscStart begins the script. Its parentheses keep set -e from ending a shell into which the script is pasted.
const nscStart = `# The users of tidegate, and what all other users must not do. Printed by "tidegate init --nats --format nsc".
# Run it with sh. It changes the account that "nsc env" shows, which must be the one that has the streams.
# You can run it again. It adds what is missing, and removes nothing, because another bridge may need the other permissions.
# Then give each program its new .creds file, which holds its permissions, and run "nsc push".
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
		")\n"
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
	return continued(indent, "nsc edit user --name "+shquote.Quoted(u.Name), "--allow-pub "+nscList(u.Publish), "--allow-sub "+nscList(u.Subscribe))
}

func (p *Permissions) nscOthers() string {
	return "# The last two flags repeat settings of the account, which nsc would reset otherwise.\n" +
		continued("", "nsc edit account", "--deny-pub "+nscList(p.OthersPublish), "--deny-sub "+nscList(p.OthersSubscribe),
			`--disallow-bearer="$(is_on disallow_bearer)" --wildcard-exports="$(is_on wildcards)"`)
}

// continued returns a shell command that takes several lines.
func continued(indent string, lines ...string) string {
	return indent + strings.Join(lines, " \\\n  "+indent) + "\n"
}

// nscList returns subjects as one argument of nsc, which reads it as CSV.
func nscList(subjects []Subject) string {
	names := make([]string, len(subjects))
	for i, s := range subjects {
		names[i] = s.Name
	}

	var line strings.Builder
	_ = csv.NewWriter(&line).WriteAll([][]string{names}) // a Builder does not fail
	return shquote.Quoted(strings.TrimSuffix(line.String(), "\n"))
}
