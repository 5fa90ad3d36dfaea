package drift_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

var (
	createGone = strings.Replace(inprocess.OutboxTable, "TABLE outbox", "TABLE gone", 1)
	insertGone = strings.Replace(inprocess.InsertRow, "INTO outbox", "INTO gone", 1)
)

// newTwoOutboxes returns a bridge that has stored one row, and has a second outbox, gone.
func newTwoOutboxes(t *testing.T) *driftEnv {
	t.Helper()
	pg := testkit.SharedPostgres(t)
	d := &driftEnv{pg: pg, url: pg.PlainDatabase(t), nats: inprocess.LeastPrivilegeNATS(t)}
	testkit.Exec(t, d.url, inprocess.OutboxTable+";"+createGone)
	d.js = d.nats.JetStream(t)
	name := testkit.Value[string](t, d.url, "SELECT current_database()::text")
	text := strings.Replace(inprocess.Config, "outboxes: [", "outboxes: [{table: public.gone, kind: event, stream: OUTBOX}, ", 1)
	d.cfg = inprocess.Load(t, text+"slot: {snapshot: publish, name: "+name+"}\n", map[string]string{"PG": d.url, "NATS": d.nats.URL()})
	d.run(t)
	testkit.Exec(t, d.url, insertGone)
	d.wantStored(t, 1)
	return d
}

// wantStored waits until the slot has confirmed all that is committed, and checks the number of messages.
func (d *driftEnv) wantStored(t *testing.T, want uint64) {
	t.Helper()
	end := testkit.Value[string](t, d.url, "SELECT pg_logical_emit_message(true, 'test', '')::text")
	d.Eventually(t, time.Minute, func() bool { return inprocess.Slots(t, d.url, "confirmed_flush_lsn >= '"+end+"'") == 1 }, "all is confirmed")
	d.Eventually(t, time.Minute, func() bool { return inprocess.Messages(t, d.js, "OUTBOX") == want }, "each row is stored once")
}

func TestDroppedOutboxStopsNoOtherUntilItReturns(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for name, isDown := range map[string]bool{"while the bridge runs": false, "while it is down": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newTwoOutboxes(t)
			if isDown {
				d.Stop(t)
			}
			testkit.Exec(t, d.url, insertGone+";"+inprocess.InsertRow+";"+insertGone+"; DROP TABLE gone")
			if isDown {
				d.run(t)
			}
			d.wantStored(t, 4)

			d.Stop(t)
			testkit.Exec(t, d.url, inprocess.InsertRow)
			d.run(t)
			d.wantStored(t, 5)

			testkit.Exec(t, d.url, createGone+"; ALTER PUBLICATION tidegate ADD TABLE gone")
			inprocess.WantExit(t, d.Bridge, time.Minute, exitcode.Drift, "table public.gone: it was replaced")
		})
	}
}

func TestOutboxThatIsNotDroppedIsStillDrift(t *testing.T) {
	t.Parallel()
	const leave, join = "ALTER PUBLICATION tidegate DROP TABLE gone;", "ALTER PUBLICATION tidegate ADD TABLE gone;"
	for name, sql := range map[string]string{
		"renamed":           "ALTER TABLE gone RENAME TO away",
		"left":              leave,
		"left for a moment": leave + join,
		"recreated":         "DROP TABLE gone;" + createGone + ";" + join,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newTwoOutboxes(t)
			testkit.Exec(t, d.url, sql)
			inprocess.WantExit(t, d.Bridge, time.Minute, exitcode.Drift, "public.gone")
			inprocess.WantExit(t, inprocess.Start(t, d.cfg), time.Minute, exitcode.Drift, "public.gone")
		})
	}
}
