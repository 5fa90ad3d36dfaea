package start_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// storedIDs returns the outbox ids of a subject's messages in the order of the stream.
func storedIDs(t *testing.T, js jetstream.JetStream, subject string) (ids []string) {
	t.Helper()
	for _, m := range inprocess.Stored(t, js, subject) {
		ids = append(ids, m.Headers().Get(event.HeaderID))
	}
	return ids
}

// The duplicate window is only 100 ms, so the bridge itself has to recognize stored rows.
func TestInterruptedInitialCopyPublishesEveryRowOnce(t *testing.T) {
	testkit.Long(t)
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	const rows = 40_000
	testkit.Exec(t, url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', 'o' || i % 2, 'placed' FROM generate_series(1, $1) i", rows)
	text := strings.Replace(inprocess.Config, "duplicate_window: 2s", "duplicate_window: 100ms", 1) + "slot: {snapshot: publish}\n"
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, text)
	js := nats.JetStream(t)
	cuts := []struct {
		name string
		cut  func(b *inprocess.Bridge)
	}{
		{"connections terminated", func(*inprocess.Bridge) {
			testkit.Exec(t, url, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'tidegate%'")
		}},
		{"NATS killed", func(*inprocess.Bridge) {
			nats.Kill9(t)
			nats.Start(t)
		}},
		{"bridge stopped", func(b *inprocess.Bridge) {
			if err := b.End(t); err != nil {
				t.Fatal(err)
			}
		}},
	}
	b := inprocess.Start(t, cfg)
	for _, c := range cuts {
		stored := inprocess.Messages(t, js, "OUTBOX")
		testkit.Eventually(t, 30*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") > stored+500 }, "the copy continues")
		t.Log(c.name, "at", inprocess.Messages(t, js, "OUTBOX"))
		testkit.Exec(t, url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', 'o' || i % 2, 'moved' FROM generate_series(1, 50) i")
		c.cut(b)
		select {
		case err := <-b.Done:
			if err != nil {
				t.Fatal(err)
			}
			b = inprocess.Start(t, cfg)
		default:
		}
	}
	t.Log(testkit.AllStored(t, 60*time.Second, url, nats, "OUTBOX", audit.Outbox("app")))
	committed := testkit.Column[string](t, url, "SELECT id::text FROM outbox WHERE aggregate_id = 'o0' ORDER BY seq")
	if stored := storedIDs(t, js, "outbox.order.o0"); !slices.Equal(stored, committed) {
		t.Errorf("the %d rows of an aggregate are not stored in commit order", len(committed))
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}
