package doctor

//go:generate go test . -run TestDoctorPageIsFresh -update

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write docs/doctor.md")

func TestDoctorPageIsFresh(t *testing.T) {
	const page = "../../../docs/doctor.md"
	want := checksPage()
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/doctor.md is stale: run go generate ./internal/operate/doctor")
	}
}

func TestEveryCheckIsExplained(t *testing.T) {
	name := regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`)
	seen := map[string]bool{}
	for _, c := range checks() {
		if !name.MatchString(c.name) || seen[c.name] || c.checks == "" || c.why == "" || c.run == nil {
			t.Errorf("check %q: duplicate or invalid name, or no explanation", c.name)
		}
		seen[c.name] = true
	}
}

// checksPage returns the documentation page of all checks.
func checksPage() string {
	var b strings.Builder
	b.WriteString(docsHead)
	for _, c := range checks() {
		fmt.Fprintf(&b, "| `%s` | %s |\n", c.name, cell(c.checks))
	}
	return b.String()
}

func cell(text string) string { return strings.ReplaceAll(text, "|", `\|`) }

const docsHead = "<!-- Generated from internal/operate/doctor/checks.go by \"go generate ./internal/operate/doctor\": do not edit. -->\n" + `
# Doctor checks

` + "`tidegate doctor`" + ` checks PostgreSQL and NATS, and prints for each problem why it matters and how to fix it. It changes nothing, and can run while a
bridge does. It runs every check below, even after one has failed. Run it before the first start, and after a change of either server.

` + "```" + `
fail     publication public.outbox  publication tidegate: it does not publish public.outbox
         why: rows that it leaves out are lost without an error; PostgreSQL 18 only warns if the publication is missing
         fix: ALTER PUBLICATION "tidegate" ADD TABLE "public"."outbox";
` + "```" + `

| Level | Means |
|---|---|
| ` + "`ok`" + ` | no problem found; listed only with ` + "`--all`" + ` |
| ` + "`warn`" + ` | it works, but something is at risk |
| ` + "`fail`" + ` | the bridge would not start, would stop, or would harm the application |
| ` + "`unknown`" + ` | it could not be checked. If a permission is missing, the fix grants it. "not checked" names the check that has to pass first |

Each problem gets its best fix. ` + "`--all` and `--json`" + ` also have the alternatives. In a pipe, each step is a line that begins with "fix: ". A terminal gets
sentences and SQL wrapped between words, and the SQL can be pasted as it is. SQL that needs your decision first, or that belongs in your application,
stands below its sentence, without "fix: ".

If a fix can lock a table, or change what the application sees, a line "caution" says so. In JSON, that is the member "caution".

Advice that applies to nearly every new set-up gets one line, or none if it is unknown. Add ` + "`--all`" + ` to see it in full.

The exit code is 3 if a check fails or times out, 2 if the configuration is invalid, and otherwise 0. A check times out if a server does not answer
for 10 s, or if a table stays locked for 2 s. The finding then names that table and the holder of the lock, and the other outboxes are still checked.
The total time has no limit: it grows with the number of outboxes, and with the distance to the server. From 20 outboxes on, the doctor
uses up to four connections, if at least 20 are free and it sees no pooler.

A check that has timed out has the level ` + "`unknown`" + `. The summary counts it, and its finding in JSON has ` + "`\"timed_out\": true`" + `. Any other unknown
finding leaves the exit code at 0. It also stays 0 if counting or sampling rows is cut short because the table is large.

` + "`--json`" + ` prints
` + "`{\"findings\": [{\"check\", \"object\", \"level\", \"seen\", \"why\", \"fix\": [{\"kind\", \"text\"}]}]}`" + `. Except for kind ` + "`do`" + ` and placeholders in angle brackets,
the text of a fix can be used as it is. A slot counts as the source's own only if the source's checkpoint names it in this database. Where a fix
could harm another slot, its reader or another session, the doctor proposes another name, or says what to find out first.

The doctor needs only the permissions that ` + "`tidegate init`" + ` prints. With ` + "`pg_monitor`" + ` it also sees what other sessions do. Only the monitoring port
of nats-server shows ` + "`sync_interval`" + `: pass its URL with ` + "`--nats-monitor`" + `. With ` + "`source.kind: poll`" + ` the checks of slots are left out.

| Check | What is checked |
|---|---|
`
