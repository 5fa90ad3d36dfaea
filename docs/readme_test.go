package docs_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// TestQuickStartPublishesAGeometry follows the README from an empty database to its spatial message.
func TestQuickStartPublishesAGeometry(t *testing.T) {
	for name, isAddedLater := range map[string]bool{"PostGIS from the start": false, "PostGIS after the quick start": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			publishGeometry(t, isAddedLater)
		})
	}
}

func publishGeometry(t *testing.T, isAddedLater bool) {
	pg, nats, sh := testkit.Postgres(t, testkit.Password("hunter2")), testkit.NATS(t), newShell(t)
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app")
	server := submatch(`@([^/]+)/`, pg.URL("app"))
	page := strings.NewReplacer("\\\n", "", "127.0.0.1:5432", server, "127.0.0.1:4222", nats.Address()).Replace(read(t, "../README.md"))
	_, section, _ := strings.Cut(page, "\n### A spatial message\n")

	migrate, commands := submatch("`(tidegate migrate up .*?)`", page), commandsUnder(t, page, "Quick start", 4)
	quickStart := func(initFlags string) *testkit.Process {
		sh.want(commands[0]+" "+initFlags, 0, "")
		sh.want(commands[1], 0, "")
		sh.want(commands[2], 0, "")
		bridge := sh.start("exec " + commands[3])
		bridge.WaitLog(t, time.Minute, "tidegate explain ID")
		return bridge
	}

	initFlags := ""
	if isAddedLater {
		sh.want(migrate, 0, "")
		env.Stop(t, quickStart(""))
		initFlags = submatch("`(--\\S+)` added to the first", section)
	}
	sh.want(migrate+" "+submatch("`(--.*?)` to `migrate up`", section), 0, "")
	quickStart(initFlags)
	testkit.Exec(t, pg.URL("app"), submatch("(?s)```sql\n(.*?)```", section))

	stream, err := nats.JetStream(t).Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	var stored string
	testkit.Eventually(t, time.Minute, func() bool {
		if m, err := stream.GetMsg(t.Context(), 1); err == nil {
			stored = fmt.Sprintf("subject  %s\n\n%s", m.Subject, m.Data)
		}
		return stored != ""
	}, "the event is stored")

	if shown := submatch("(?s)```text\n(.*?)```", section); shown == "" || !excerpt(shown).MatchString(stored) {
		t.Errorf("the README shows:\n%s\nbut the stream has:\n%s", shown, stored)
	}

	testkit.Exec(t, pg.URL("app"), submatch("(?s)When you move.*?```sql\n(.*?)```", section))
	testkit.Eventually(t, time.Minute, func() bool {
		m, err := stream.GetMsg(t.Context(), 2)
		return err == nil && strings.Contains(string(m.Data), `"action":"left"`)
	}, "the old area hears of the move")
}

// TestUsesShowCommandsOfTheirGuides checks that each command of the README's three uses is a command of its guide, which other tests run.
func TestUsesShowCommandsOfTheirGuides(t *testing.T) {
	uses := regexp.MustCompile(`(?s)\n\*\*\[[^]]+]\(docs/(\w+\.md)\).*?`+"```sh\n(.*?)```").FindAllStringSubmatch(read(t, "../README.md"), -1)
	if len(uses) != 3 {
		t.Fatalf("want three uses: %q", uses)
	}

	for _, use := range uses {
		for line := range strings.Lines(use[2]) {
			command, _, _ := strings.Cut(line, "#")
			command = strings.TrimSpace(command)
			if !regexp.MustCompile(`(?m)^(\$ )?` + regexp.QuoteMeta(command) + `( +#.*)?$`).MatchString(read(t, use[1])) {
				t.Errorf("%s lacks the command %s", use[1], command)
			}
		}
	}
}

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

func TestReadmeNamesTheLastRelease(t *testing.T) {
	version := submatch(`the last release, ([\d.]+),`, read(t, "upgrade.md"))
	commit := submatch(`(?m)^RELEASES := .* (\w+)$`, read(t, "../make/suites.mk"))
	if want := "[" + version + "](CHANGELOG.md), is the commit `" + commit + "`"; !strings.Contains(read(t, "../README.md"), want) {
		t.Errorf("the README does not say %q", want)
	}
}
