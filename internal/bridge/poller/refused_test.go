package poller_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// wantRefused starts a bridge that must refuse to run, and checks the text of its error and of its hint.
func (e *pollEnv) wantRefused(text, wantText, hint string) {
	e.t.Helper()
	e.start(text).wantRefused(wantText, hint)
}

func (b *bridge) wantRefused(wantText, hint string) {
	b.t.Helper()
	err := b.wait()
	if exitcode.Code(err) != exitcode.Usage || !strings.Contains(err.Error(), wantText) || !strings.Contains(exitcode.Hint(err), hint) {
		b.t.Errorf("ended with code %d: %v; hint: %s\nwant %s; hint: %s", exitcode.Code(err), err, exitcode.Hint(err), wantText, hint)
	}
}

// TestUnsuitableTableIsReportedWithAFix breaks an outbox, and repairs it with the SQL of the hint.
func TestUnsuitableTableIsReportedWithAFix(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	e := newPollEnv(t)
	role := `"` + e.role.Name + `"`
	onOutbox := " ON public.outbox TO " + e.role.Name
	for _, c := range []struct{ name, broken, wantText, fix string }{
		{"no order", "ALTER TABLE outbox DROP COLUMN seq", "no integer column orders its rows", outboxsql.AddColumn("public.outbox", "seq")},
		{"no published_at", "ALTER TABLE outbox DROP COLUMN published_at", "poll outbox public.outbox: it has no column published_at", `ALTER TABLE "public"."outbox" ADD COLUMN published_at timestamptz`},
		{"no UPDATE", "SELECT", "may not read and mark its rows", "GRANT UPDATE (published_at)" + onOutbox}, // on the new column
		{"no SELECT", "REVOKE SELECT ON outbox FROM " + role, "may not read and mark its rows", "GRANT SELECT" + onOutbox},
	} {
		t.Run(c.name, func(t *testing.T) {
			at := *e
			at.t = t
			testkit.Exec(t, e.URL, c.broken)
			at.wantRefused(pollConfig, c.wantText, c.fix)
			testkit.Exec(t, e.URL, c.fix)
		})
	}
	testkit.Exec(t, e.URL, insertOne)
	e.start(pollConfig)
	e.wantMessages(1)
}

const slotConfig = `
source: {name: app}
slot: {snapshot: skip}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
`

const insertOne = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'e', '{}')`

func (e *pollEnv) wantMessages(n uint64) {
	e.t.Helper()
	js := e.NATS.JetStream(e.t)
	testkit.Drain(e.t, 20*time.Second, func() int {
		s, err := js.Stream(e.t.Context(), "OUTBOX")
		if err != nil {
			return int(n) + 1 // the stream itself is missing too
		}
		return distance(int(s.CachedInfo().State.Msgs), int(n))
	}, "the stream has %d messages", n)
}

// wantUnmarked waits until exactly n rows of a table have no published_at.
func (e *pollEnv) wantUnmarked(table string, n int) {
	e.t.Helper()
	testkit.Drain(e.t, time.Minute, func() int {
		return distance(testkit.Value[int](e.t, e.URL, "SELECT count(*)::int FROM "+table+" WHERE published_at IS NULL"), n)
	}, "%d rows of %s are not marked", n, table)
}

// distance is what Drain has left until a count is exactly as wanted. A count that overshoots does not end the wait.
func distance(count, want int) int { return max(count-want, want-count) }

func (e *pollEnv) waitForSlot() {
	e.t.Helper()
	testkit.Eventually(e.t, 20*time.Second, func() bool {
		return testkit.Value[bool](e.t, e.URL, "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE active AND confirmed_flush_lsn IS NOT NULL AND database = current_database())")
	}, "the slot is active")
}

func TestSourceOfASlotIsNotPolled(t *testing.T) {
	e := newPollEnv(t)
	e.grant(slotConfig)
	bridge := e.start(slotConfig)
	e.waitForSlot()
	testkit.Exec(t, e.URL, insertOne)
	e.wantMessages(1)
	if err := bridge.stop(); err != nil {
		t.Error(err)
	}
	e.grant(pollConfig)
	e.wantRefused(pollConfig, `start source "app" with source.kind: poll: slot tidegate has published it`, "set source.kind: wal, or another source.name; to switch, follow docs/polling.md")
	e.wantMessages(1)
}

func TestPolledSourceIsNotPublishedFromASlot(t *testing.T) {
	e := newPollEnv(t)
	testkit.Exec(t, e.URL, insertOne)
	bridge := e.start(pollConfig)
	e.wantMessages(1)
	if err := bridge.stop(); err != nil {
		t.Error(err)
	}
	e.grant(slotConfig)
	e.wantRefused(slotConfig, `start source "app" with source.kind: wal: it is polled since`, "set source.kind: poll")
	if n := testkit.Value[int](t, e.URL, "SELECT count(*)::int FROM pg_replication_slots WHERE database = current_database()"); n != 0 {
		t.Errorf("%d slots were created", n)
	}
	e.wantMessages(1)
}

// Two events of one aggregate have the same id, so NATS would refuse a batch that contains both.
func TestReusedIDDoesNotStopPolling(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	testkit.Exec(t, e.URL, `ALTER TABLE outbox DROP CONSTRAINT outbox_pkey;
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', 'busy', 'created' FROM generate_series(1, 1000);
		UPDATE outbox SET id = (SELECT id FROM outbox WHERE seq = 801) WHERE seq = 901;
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', 'other', 'created' FROM generate_series(1, 20)`)
	e.start(pollConfig)
	e.wantUnmarked("outbox", 0)
}
