package records_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestASlotDoesNotFollowPollingUnasked(t *testing.T) {
	s := newScene(t, withSlot)
	key := parking.PolledKey("app")
	for range 2 {
		s.must(s.CheckKind(t.Context()))
		s.must(s.MarkPolled(t.Context()))
		if err := s.CheckKind(t.Context()); exitcode.Code(err) != exitcode.Usage {
			t.Errorf("after polling: %v", err)
		}
		s.must(s.kv.Delete(t.Context(), key))
	}
}

func TestAllInstancesOfAPollingSourceDescribeItAlike(t *testing.T) {
	s := newScene(t, withPolling)
	start := func(types ...string) string {
		s.outbox.Table.Only = map[string][]string{"aggregate_type": types}
		s.must(s.MarkPolled(t.Context()))
		poller, err := s.AsPoller(t.Context())
		s.must(err)
		if poller.Token == "" || len(poller.Tables) != 2 || poller.Tables[1].Mark != "sent_at" {
			t.Errorf("the source is %+v", poller)
		}
		return fmt.Sprint(poller.Token, poller.Tables)
	}
	if first, second := start("order", "cart"), start("cart", "order"); first != second {
		t.Errorf("the source is %s, and then %s", first, second)
	}
}

func TestPollingIsCalledIdleOnlyIfNoStreamCanHaveHadAMessage(t *testing.T) {
	s := newScene(t, withSlot)
	ctx, js := t.Context(), s.conn.JetStream()
	create := func(name string) {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Storage: jetstream.MemoryStorage})
		s.must(err)
	}
	// Only the advice for idle polling deletes its record at once. After any other, a slot would store its rows again.
	wantIdle := func(when string, want bool) {
		t.Helper()
		err := s.CheckKind(ctx)
		if idle := strings.Contains(exitcode.Hint(err), "nats kv del"); err == nil || idle != want {
			t.Errorf("%s: got %v, with the hint %q", when, err, exitcode.Hint(err))
		}
	}

	create("OUTBOX")
	s.must(s.MarkPolled(ctx))
	create("OTHER")
	wantIdle("a stream may have replaced one with messages", false)
	s.put(parking.PolledKey("app"), "")
	wantIdle("both streams are older than the record", true)
	_, err := js.Publish(ctx, "OTHER", nil)
	s.must(err)
	wantIdle("a stream has a message", false)
}

func TestPollingDoesNotLeaveTheSlotOfAFailedStartBehind(t *testing.T) {
	s := newSceneWithTables(t, withPolling)
	ctx := t.Context()
	save := func(cp *publish.Checkpoint) {
		checkpoints, err := publish.OpenCheckpoints(ctx, s.conn, 1, jetstream.MemoryStorage)
		s.must(err)
		_, err = checkpoints.Load(ctx, cp.Source)
		s.must(err)
		s.must(checkpoints.Save(ctx, slotlock.None, cp))
	}
	wantRefusal := func(when string, want bool) {
		t.Helper()
		if err := s.CheckKind(ctx); want != (err != nil) || want && exitcode.Code(err) != exitcode.Usage {
			t.Errorf("%s: got %v, want a refusal: %t", when, err, want)
		}
	}
	s.source.Slot.Slot = testkit.Value[string](t, s.url, "SELECT 'left_' || oid FROM pg_database WHERE datname = current_database()")

	save(&publish.Checkpoint{Source: "app", Phase: "creating"})
	wantRefusal("the start got no slot", false)
	_, err := s.sql.Exec(ctx, "SELECT pg_create_physical_replication_slot($1, temporary => true)", s.source.Slot.Slot)
	s.must(err)
	wantRefusal("the slot with that name is not of this database", false)

	_, err = s.sql.Exec(ctx, "SELECT pg_drop_replication_slot($1), pg_create_logical_replication_slot($1, 'pgoutput', temporary => true)", s.source.Slot.Slot)
	s.must(err)
	wantRefusal("the slot exists", true)
	server, err := slot.Inspect(ctx, s.sql, s.source.Slot)
	s.must(err)
	save(&publish.Checkpoint{Source: "another", Identity: history.Named(server, s.source.Slot.Slot).Identity})
	wantRefusal("it is the slot of another source", false)
}
