package console_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// overview returns the condition that the overview has a headline, and these levels for the verdict, PostgreSQL, tidegate and JetStream.
func overview(headline, levels string) string {
	return fmt.Sprintf(`document.querySelector('.verdict h1')?.innerText === %q &&
		[...document.querySelectorAll('.verdict > header .level, .stop:not(:last-child) .level')].map((e) => e.classList[1]).join(' ') === %q`, headline, levels)
}

// TestOverviewShowsIncidents causes a parked row, a gap and a lost slot. SCREENSHOTS names a folder for a picture of each.
func TestOverviewShowsIncidents(t *testing.T) {
	testkit.Long(t)
	s := &system{url: testkit.Postgres(t).Database(t), nats: testkit.NATS(t)} // a server of its own, because the test changes a setting
	if _, err := migrations.Up(t.Context(), s.url, migrations.Options{RequirePostGIS: true}); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, s.url, "CREATE TABLE piers (id int PRIMARY KEY, name text); ALTER TABLE piers REPLICA IDENTITY FULL")
	text := testkit.ConfigText(t, config+"tables: [{table: public.piers, columns: [name]}]\nmonitor: {interval: 1s}\n", map[string]string{"PG": s.url, "NATS": s.nats.URL()})
	program := testkit.PlainBinary(t)
	s.bridge = program.Start(t, testkit.Call{Args: []string{"run"}, Config: text})
	s.bridge.WaitReady(t, time.Minute)
	listen := strings.TrimPrefix(s.bridge.URL(""), "http://")
	stopBridge := func() {
		s.bridge.Signal(t, syscall.SIGTERM)
		s.bridge.Wait(t, time.Minute)
	}
	s.console = program.Start(t, testkit.Call{Args: []string{"console", "--bridge", listen}, Config: text})
	b := openBrowser(t, printedAddress(t, s.console))
	b.await(timeout, overview("Events are being published", "ok ok ok ok"))

	s.insertOrder(t, "1001", "OrderPaid", `{}`)
	testkit.Exec(t, s.url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, headers) VALUES ('order', '1002', 'OrderPaid', '{"Nats-Rollup": "all"}')`)
	b.await(timeout, overview("1 row is parked", "warn ok warn ok"))
	b.screenshot("parked-row")

	stopBridge()
	testkit.Exec(t, s.url, "ALTER PUBLICATION tidegate DROP TABLE outbox")
	s.insertOrder(t, "1003", "OrderPaid", `{}`)
	testkit.Exec(t, s.url, "ALTER PUBLICATION tidegate ADD TABLE outbox")
	if code, out := program.Run(t, time.Minute, testkit.Call{Args: []string{"accept", "--yes"}, Config: text}); code != 0 {
		t.Fatalf("accept ends with code %d: %s", code, out)
	}
	s.bridge = program.Start(t, testkit.Call{Args: []string{"run"}, Config: text, Env: map[string]string{"TIDEGATE_HTTP_LISTEN": listen}})
	s.bridge.WaitReady(t, time.Minute)
	do(b, chromedp.Reload()) // the picture shows the history that the console has kept
	b.await(timeout, overview("Events may be missing", "bad ok warn bad")+" && "+shows("streaming"))
	b.screenshot("gap")

	stopBridge()
	testkit.Exec(t, s.url, "ALTER SYSTEM SET max_slot_wal_keep_size = '1MB'")
	testkit.Exec(t, s.url, "SELECT pg_reload_conf()")
	testkit.Eventually(t, time.Minute, func() bool {
		testkit.Exec(t, s.url, "SELECT pg_logical_emit_message(false, 'x', 'x'); SELECT pg_switch_wal(); CHECKPOINT")
		return testkit.Value[string](t, s.url, "SELECT wal_status FROM pg_replication_slots") == "lost"
	}, "the slot is lost")
	b.await(timeout, overview("The slot is lost", "bad bad bad bad")+" && "+shows("no answer at "+listen)+
		" && "+shows("stopped, because the slot is lost")+" && "+shows("No WAL is retained, because the slot is lost"))
	b.screenshot("lost-slot")
}
