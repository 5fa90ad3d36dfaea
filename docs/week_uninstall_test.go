package docs_test

import (
	"regexp"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// printedStatements matches an item that names a role, and the SQL below it.
var printedStatements = regexp.MustCompile(`(?m)^  - (?:you: .*, )?as (?:role )?(.*)\n((?:      .*;\n)+)`)

// uninstall runs the command of deploy.md, and then each statement that it prints, as the role that it names.
func (w *week) uninstall() {
	for command := range w.running {
		w.stop(command)
	}
	testkit.Eventually(w.t, time.Minute, func() bool {
		return w.holds(`NOT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'walsender')`)
	}, "the bridge has released its slot")

	remove := submatch("(?s)\n## Uninstall\n.*?`(tidegate remove --yes \\w+)`", read(w.t, "deploy.md"))
	testkit.Eventually(w.t, time.Minute, func() bool {
		w.try(remove)
		// A pooler keeps its idle sessions under the name of their last client.
		endSession := submatch(`end it: (SELECT pg_terminate_backend\(\d+\))`, w.printed)
		if endSession != "" {
			testkit.Exec(w.t, w.provider, endSession)
		}
		return endSession == ""
	}, "no session looks like a bridge")
	for _, item := range printedStatements.FindAllStringSubmatch(w.printed, -1) {
		byHerokusCLI := w.Brand == heroku && strings.Contains(item[2], "DROP ROLE") // as providers.md says
		if byHerokusCLI || strings.Contains(item[1], "Neon's console") {
			testkit.Exec(w.t, w.provider, item[2])
		} else if err := w.runAsNamed(nil, item); err != nil {
			w.t.Fatalf("as %s: %s: %v", item[1], item[2], err)
		}
	}

	left := testkit.Column[string](w.t, w.provider, `
		SELECT 'slot ' || slot_name FROM pg_replication_slots WHERE slot_name <> 'of_another'
		UNION ALL SELECT 'publication ' || pubname FROM pg_publication
		UNION ALL SELECT 'role ' || rolname FROM pg_roles WHERE rolname LIKE 'tidegate%' OR rolname = 'admin_maintain'`)
	if len(left) > 0 {
		w.t.Errorf("the uninstall has left %q:\n%s", left, w.printed)
	}
	if w.bridgeRole() == "admin" && !strings.Contains(w.printed, "role admin, which may have other uses: it ") {
		w.t.Errorf("the uninstall does not say why the bridge's role stays:\n%s", w.printed)
	}
	w.write("0")
}
