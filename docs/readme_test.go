package docs_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// TestMapsPagePublishesAnEvent uses the configuration and the row of the page.
func TestMapsPagePublishesAnEvent(t *testing.T) {
	const name = "maps.md"
	page := read(t, name)
	url, nats, program := testkit.SharedPostgres(t).Database(t), testkit.NATS(t), testkit.Binary(t)
	run := func(call testkit.Call) string {
		t.Helper()
		code, out := program.Run(t, time.Minute, call)
		if code != 0 {
			t.Fatalf("tidegate %s ends with %d:\n%s", strings.Join(call.Args, " "), code, out)
		}
		return out
	}
	part := func(pattern string) string {
		t.Helper()
		m := regexp.MustCompile(pattern).FindStringSubmatch(page)
		if m == nil {
			t.Fatalf("%s has no %s", name, pattern)
		}
		return m[1]
	}
	run(testkit.Call{Args: []string{"migrate", "up", "--url", url}})
	config := part("(?s)```yaml\n(.*?)```")
	config = regexp.MustCompile(`postgres://[^"]+`).ReplaceAllLiteralString(config, regexp.MustCompile(`//[^@]*@`).ReplaceAllString(url, "//tidegate@"))
	config = regexp.MustCompile(`nats://[^"]+`).ReplaceAllLiteralString(config, nats.URL())
	run(testkit.Call{Args: []string{"config", "check"}, Config: config})
	testkit.Exec(t, url, run(testkit.Call{Args: []string{"init", "--sql"}, Config: config}))
	run(testkit.Call{Args: []string{"doctor"}, Config: config})
	bridge := program.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
	bridge.WaitReady(t, time.Minute)
	testkit.Exec(t, url, part("(?s)```sql\n(.*?)```"))
	testkit.Eventually(t, time.Minute, func() bool { return bridge.Metric(t, "outbox_rows_relayed_total") == 1 }, "the row is stored")
	id := part(`'([0-9a-f-]{36})'`)
	if out := run(testkit.Call{Args: []string{"explain", id}, Config: config}); !regexp.MustCompile(`(?m)^state +published$`).MatchString(out) {
		t.Errorf("the row is not published:\n%s", out)
	}
}
