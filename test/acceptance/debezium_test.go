package acceptance_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A table for Debezium's outbox event router has no column with an order. Its rows are streamed and compared, but are only
// published from the table if that is allowed explicitly.
func TestDebeziumOutboxWorksUnchanged(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t, testkit.Binary(t))
	testkit.Exec(t, s.url, `DROP TABLE outbox; CREATE TABLE outbox (
		id uuid PRIMARY KEY, aggregatetype varchar(255) NOT NULL, aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)`)
	s.grant(t, nil)
	p := s.start(t)
	testkit.Exec(t, s.url, `INSERT INTO outbox SELECT gen_random_uuid(), 'order', 'o' || i, 'placed', '{"n": 1}' FROM generate_series(1, 100) i`)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) == 100 }, "all rows are stored")

	command := func(want int, text string, args ...string) {
		t.Helper()
		if code, out := s.bin.Run(t, time.Minute, testkit.Call{Args: args, Config: s.config}); code != want || !contains(out, text) {
			t.Fatalf("%v exited with code %d, want %d and %q: %s", args, code, want, text, out)
		}
	}
	command(0, "100 rows", "verify") // needs no order
	stop(t, p)
	testkit.Eventually(t, 10*time.Second, func() bool {
		return testkit.Value[int](t, s.url, "SELECT count(pg_drop_replication_slot(slot_name))::int FROM pg_replication_slots WHERE NOT active") == 1
	}, "the slot is dropped")
	testkit.Exec(t, s.url, `INSERT INTO outbox SELECT gen_random_uuid(), 'order', 'o' || i, 'placed', '{"n": 1}' FROM generate_series(1, 5) i`)
	command(2, "--unordered", "replay", "--missing")
	command(2, "--all compares every row", "replay", "--missing", "--unordered")
	command(0, "Published 5 rows", "replay", "--missing", "--unordered", "--all")
	p = s.start(t)
	command(0, "105 rows", "verify")
	stop(t, p)

	p = s.launch(t, change{"TIDEGATE_SOURCE_NAME": "again", "TIDEGATE_SLOT_NAME": "again", "TIDEGATE_SLOT_SNAPSHOT": "publish"})
	code, out := p.Wait(t, 20*time.Second), p.Log()
	if code != 2 || !contains(out, "public.outbox") || !contains(out, "order_by") {
		t.Fatalf("rows without an order: exit %d: %s", code, out)
	}
}
