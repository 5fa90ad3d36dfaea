package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const statusConfig = `
source: {name: shown}
slot: {name: shown, heartbeat_interval: 1s}
monitor: {interval: 1s}
postgres: {url: %q}
nats: {url: %q}
http: {listen: "127.0.0.1:%d"}
`

// runCommand runs a command and returns its output and exit code.
func runCommand(args ...string) (string, int) {
	var out bytes.Buffer
	root := newRootCmd()
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(args)
	err := root.ExecuteContext(context.Background())
	return out.String(), exitcode.Code(err)
}

// TestStatusWorksWhenBridgeOrPostgreSQLIsDown checks that status shows the bridge while PostgreSQL is down, and the slot while the bridge is
// down.
func TestStatusWorksWhenBridgeOrPostgreSQLIsDown(t *testing.T) {
	pg, server := testkit.Postgres(t), testkit.NATS(t)
	url := pg.PlainDatabase(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, statusConfig, url, server.URL(), port), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- runBridge(ctx, cfg, slog.New(slog.NewTextHandler(t.Output(), nil))) }()
	stopBridge := func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	running := true
	defer func() {
		if running {
			stopBridge()
		}
	}()
	await := func(what string, code int, lines ...string) {
		t.Helper()
		var text string
		got := -1
		defer func() {
			if t.Failed() {
				t.Logf("exit code %d:\n%s", got, text)
			}
		}()
		testkit.Eventually(t, 30*time.Second, func() bool {
			text, got = runCommand("status", "--config", file)
			for _, line := range lines {
				if !regexp.MustCompile("(?m)" + line).MatchString(text) {
					return false
				}
			}
			return got == code
		}, "%s", what)
	}
	await("status of a running bridge", exitcode.OK, `^level +OK$`, `^slot +.* read by pid \d+`, `^bridge +active$`, `^unpublished +0 rows`, `^parked +0 rows`)
	checkReady := func(want int) {
		t.Helper()
		if text, code := runCommand("status", "--ready", "--config", file); code != want {
			t.Errorf("status --ready ended with %d, want %d: %s", code, want, text)
		}
	}
	checkReady(exitcode.OK)
	checkWatchRepeats(t, file)
	testkit.Exec(t, url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, headers)
		VALUES ('order', '0', 'placed', '{"Nats-Rollup": "all"}'), ('order', '0', 'paid', '{}')`)
	await("status with a parked row", exitcode.OK, `^parked +1 row, and 1 waiting$`, `^WARN +1 row is parked, and 1 waits behind it\.`)
	if text, code := runCommand("parked", "discard", "--all", "--yes", "--config", file); code != exitcode.OK {
		t.Fatal(text)
	}
	testkit.Exec(t, url, "DELETE FROM outbox") // they would count in the backlog below
	server.Stop(t)
	await("status while NATS is down", exitcode.Found, `^level +CRITICAL$`, `NATS`)
	server.Start(t)
	await("status after NATS has restarted", exitcode.OK, `^level +OK$`)
	pg.Stop(t, testkit.Fast)
	await("status while PostgreSQL is down", exitcode.Found, `^level +CRITICAL$`, `PostgreSQL cannot be read`, `^bridge +`, `\ACRITICAL .*PostgreSQL`)
	pg.Start(t)
	await("status after PostgreSQL has restarted", exitcode.OK, `^level +OK$`, `^slot +.* read by pid \d+`)
	running = false
	stopBridge()
	checkReady(exitcode.Found)
	await("status while the bridge is down", exitcode.OK, `^level +WARN$`, `No bridge is running`, `^bridge +no answer at `)
	testkit.Exec(t, url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'placed')")
	await("status with an unpublished row while the bridge is down", exitcode.OK, `^level +WARN$`, `Rows are waiting`, `^unpublished +at most \d rows?`)
	testkit.Exec(t, url, "DELETE FROM outbox")
	waitMonitorMetrics(t, file, `tidegate_slot_active{slot="shown"} 0`, `tidegate_slot_cause{cause="bridge_down",slot="shown"} 1`,
		`tidegate_slot_level{level="ok",slot="shown"} 1`, "outbox_unpublished_rows 0")
}

// checkWatchRepeats runs status --watch until it has printed the slot twice, and stops it as Ctrl-C does.
func checkWatchRepeats(t *testing.T, file string) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	screen, out := io.Pipe()
	root := newRootCmd()
	root.SetOut(out)
	root.SetErr(t.Output())
	root.SetArgs([]string{"status", "--config", file, "--watch"})
	ended := make(chan error, 1)
	go func() {
		err := root.ExecuteContext(ctx)
		_ = out.Close()
		ended <- err
	}()
	printed := 0
	for lines := bufio.NewScanner(screen); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "level ") {
			if printed++; printed == 2 {
				stop()
			}
		}
	}
	if err := <-ended; err != nil || printed < 2 {
		t.Errorf("status --watch printed the slot %d times and ended with %v", printed, err)
	}
}

// TestStatusReportsOnlyMeasuredValues checks that status reports no growth for a period without measurements, and no limit that it has not
// read.
func TestStatusReportsOnlyMeasuredValues(t *testing.T) {
	statusWith := func(change func(*slotmonitor.Report)) string {
		r := slotmonitor.Report{
			Exists: true, Slot: "s", Plugin: "pgoutput", Level: slotmonitor.Warn, Watched: 1, Growth5m: 2048, Growth1h: 1024,
			Retained: slotmonitor.Unknown(), Unconfirmed: slotmonitor.Unknown(), Limit: slotmonitor.Unknown(), ETA: slotmonitor.Unknown(),
		}
		change(&r)
		var facts screen.Facts
		var text strings.Builder
		addSlot(&facts, &condition.Facts{Slot: &r}, nil)
		out, _, _ := screen.New(&text, &text)
		out.Facts("", facts)
		return strings.Join(strings.Fields(text.String()), " ")
	}
	for what, c := range map[string]struct {
		change func(*slotmonitor.Report)
		line   string
		not    string
	}{
		"two measurements": {func(*slotmonitor.Report) {}, "retained WAL", "/s"},
		"half a minute":    {func(r *slotmonitor.Report) { r.Watched = 30 }, "growth 2 KiB/s over 30s slot", "1 KiB/s"},
		"one measurement":  {func(r *slotmonitor.Report) { r.Growth5m, r.Growth1h = slotmonitor.Unknown(), slotmonitor.Unknown() }, "retained WAL", "/s"},
		"half an hour":     {func(r *slotmonitor.Report) { r.Watched, r.ETA = 1800, 90 }, "growth 2 KiB/s over 5m00s, 1 KiB/s over 30m00s; full in 1m30s", "not in sight"},
		"a lost slot":      {func(r *slotmonitor.Report) { r.Level, r.WALStatus = slotmonitor.Lost, "lost" }, "slot s, lost", "retained"},
	} {
		if text := statusWith(c.change); !strings.Contains(text, c.line) || strings.Contains(text, c.not) {
			t.Errorf("%s: want %q, and no %q:\n%s", what, c.line, c.not, text)
		}
	}
}

// waitMonitorMetrics runs the monitor until its metrics contain all the lines.
func waitMonitorMetrics(t *testing.T, file string, lines ...string) {
	t.Helper()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	listen := fmt.Sprintf("127.0.0.1:%d", port)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	root := newRootCmd()
	root.SetErr(t.Output())
	root.SetArgs([]string{"monitor", "--config", file, "--monitor-listen", listen})
	ended := make(chan error, 1)
	go func() { ended <- root.ExecuteContext(ctx) }()
	page := ""
	testkit.Eventually(t, 20*time.Second, func() bool {
		response, err := http.Get("http://" + listen + "/metrics")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		page = string(text)
		return err == nil && !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(page, line) })
	}, "the monitor exports %q", lines)
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestWALOfOthersHidesOnlyAReassuringLimit(t *testing.T) {
	for retained, want := range map[slotmonitor.Number]string{1: "without the WAL that others retain", 60: "40 B left", 200: "nothing left"} {
		f := &condition.Facts{
			Slot:   &slotmonitor.Report{Exists: true, Retained: retained, Limit: 100, Safe: 100, Used: retained / 100},
			Server: &slotmonitor.Server{Archiver: &slotmonitor.Archiver{Retained: 1 << 30}},
			Limits: slotmonitor.Limits{Warn: slotmonitor.Bound{Used: 0.5}},
		}
		if got := roomText(f); !strings.HasSuffix(got, want) {
			t.Errorf("with %v of 100 bytes, status says %q, want %q", retained, got, want)
		}

		var table strings.Builder
		out, _, _ := screen.New(&table, &table)
		printSlots(out, []slotmonitor.Report{*f.Slot}, nil, f.Server, slotmonitor.Options{Limits: f.Limits})
		if showsRoom := strings.Contains(table.String(), "100 B"); showsRoom != (retained > 50) {
			t.Errorf("with %v of 100 bytes, monitor --once says:\n%s", retained, &table)
		}
	}
}
