package docs_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

// TestMonitoringGuideLeadsToAnAlert runs the commands of monitoring.md, and changes only their addresses. It then drops the slot,
// because that is posted at once, and a stopped bridge only after two minutes.
func TestMonitoringGuideLeadsToAnAlert(t *testing.T) {
	t.Parallel()
	g := newMonitoringGuide(t)
	g.addToConfiguration(t, submatch("(?s)```yaml\n(.*?)```", g.page))
	bridge := g.sh.start("exec tidegate run")
	testkit.Eventually(t, time.Minute, func() bool { return answers(g.bridge + "/readyz") }, "the bridge is ready")

	status := commandsUnder(t, g.page, "See what is retained", 1)[0]
	g.awaitOutput(t, status, "of 50 GiB (monitor.wal_limit)")
	limit := commandsUnder(t, g.page, "Set a limit", 2)
	g.sh.want(limit[0], 0, `tidegate`)
	g.sh.want(limit[1], 0, `ALTER SYSTEM`)
	g.awaitOutput(t, status, ", 0% of "+submatch(`, 0% of (.*\))`, g.page))

	g.startMonitor(t)
	bridge.Kill(t)
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, g.admin, "SELECT NOT active FROM pg_replication_slots")
	}, "the slot is free")
	testkit.Exec(t, g.admin, "SELECT pg_drop_replication_slot('tidegate')")
	testkit.Eventually(t, time.Minute, func() bool { return len(g.chat.Posts()) > 1 }, "the chat gets an alert")
	alert := g.chat.Posts()[1].Text
	for _, part := range []string{"CRITICAL: tidegate source app, since ", "\n  Next: ", "\nDetails: tidegate status"} {
		if !strings.Contains(alert, part) || !strings.Contains(g.page, part) {
			t.Errorf("the page or this alert lacks %q:\n%s", part, alert)
		}
	}
}

// monitoringGuide holds the page with the test's addresses, and a folder as the quick start leaves it.
type monitoringGuide struct {
	sh                  *shell
	chat                *chat.Chat
	page, admin, bridge string
}

func newMonitoringGuide(t *testing.T) *monitoringGuide {
	t.Helper()
	address := func() string {
		port, err := pgcluster.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint("127.0.0.1:", port)
	}
	pg := testkit.Postgres(t, testkit.Password("hunter2"))
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app")
	g := &monitoringGuide{sh: newShell(t), chat: chat.New(t), admin: pg.URL("app"), bridge: address()}
	g.page = strings.NewReplacer(
		"https://chat.example.com/hooks/SECRET", g.chat.Listen(), "https://uptime.example.com/ping/SECRET", g.chat.Listen(),
		"127.0.0.1:9464", g.bridge, "127.0.0.1:9465", address(),
	).Replace(read(t, "monitoring.md"))

	g.sh.env = []string{"SUPERUSER_URL=" + g.admin, "NATS_URL=" + testkit.NATS(t).URL(), "TIDEGATE_HTTP_LISTEN=" + g.bridge}
	g.sh.want(`tidegate migrate up --url "$SUPERUSER_URL"`, 0, "")
	g.sh.want(`tidegate init --url "$SUPERUSER_URL" --nats-url "$NATS_URL" --role tidegate --password-file tidegate.password`, 0, "")
	g.sh.want(`tidegate init --sql | psql -q -v ON_ERROR_STOP=1 "$SUPERUSER_URL"`, 0, "")
	g.sh.env = append(g.sh.env, "TIDEGATE_MONITOR_INTERVAL=1s") // spares two waits of 10 seconds
	return g
}

func (g *monitoringGuide) addToConfiguration(t *testing.T, keys string) {
	t.Helper()
	file := filepath.Join(g.sh.dir, "tidegate.yaml")
	if err := os.WriteFile(file, []byte(read(t, file)+keys), 0o600); err != nil {
		t.Fatal(err)
	}
}

// awaitOutput repeats a command, because status shows the bridge's last check.
func (g *monitoringGuide) awaitOutput(t *testing.T, line, want string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		p := g.sh.start(line)
		return p.Wait(t, time.Minute) == 0 && strings.Contains(p.Log(), want)
	}, "%s prints %q", line, want)
}

// startMonitor runs three sections in one shell, and checks the test message, the first ping and the targets of Prometheus.
func (g *monitoringGuide) startMonitor(t *testing.T) {
	t.Helper()
	lines := commandsUnder(t, g.page, "Post to a chat", 2)
	lines = append(lines, commandsUnder(t, g.page, "Ping an uptime checker", 1)[0], "exec "+commandsUnder(t, g.page, "Start it", 1)[0])
	g.sh.start(strings.Join(lines, " && "))
	testkit.Eventually(t, time.Minute, func() bool {
		return len(g.chat.Posts()) == 1 && len(g.chat.Pings()) > 0
	}, "the test message and the first ping arrive")

	for target := range strings.SplitSeq(submatch(`targets: \["(.*)"\]`, g.page), `", "`) {
		if !answers(target + "/metrics") {
			t.Errorf("Prometheus cannot scrape %q", target)
		}
	}
}
