package acceptance_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// checkpoints returns the KV bucket of the checkpoints.
func (s *system) checkpoints(t *testing.T) jetstream.KeyValue {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	kv, err := s.js.KeyValue(ctx, "tidegate")
	if err != nil {
		t.Fatal(err)
	}
	return kv
}

func (s *system) checkpoint(t *testing.T) []byte {
	t.Helper()
	entry, err := s.checkpoints(t).Get(t.Context(), "app")
	if err != nil {
		t.Fatal(err)
	}
	return entry.Value()
}

func (s *system) putCheckpoint(t *testing.T, value []byte) {
	t.Helper()
	if _, err := s.checkpoints(t).Put(t.Context(), "app", value); err != nil {
		t.Fatal(err)
	}
}

// startAfresh starts the source from the beginning, as the hint describes: every row of the table is published again.
func (s *system) startAfresh(t *testing.T) {
	t.Helper()
	testkit.DropSlots(t, s.url)
	if err := s.checkpoints(t).Delete(t.Context(), "app"); err != nil {
		t.Fatal(err)
	}
	before := s.messages(t)
	p := s.startWith(t, publishOlder)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) >= before+uint64(s.rows(t)) }, "every row is published again")
	stop(t, p)
	if report := s.compare(t); report.Missing+report.Extra+report.OutOfOrder != 0 {
		t.Fatal(report)
	}
}

// TestDroppedSlotIsReportedAsAGap drops the slot while the rows of the gap are still in the table.
func TestDroppedSlotIsReportedAsAGap(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	confirmed := s.confirmedSlot(t)
	testkit.DropSlots(t, s.url)
	want := refusal{exitcode.SlotLost, []string{"slot " + s.slot(t), "does not exist any more", "after " + confirmed.String(), ": 3 rows created since"}, "tidegate recover"}
	s.wantRefusal(t, nil, want)
	s.wantRefusal(t, publishOlder, want) // not even if older rows may be published
	testkit.AwaitForgottenIDs(t, s.js, "OUTBOX")
	s.startAfresh(t)
}

// TestDroppedSlotStopsARunningBridge terminates the walsender first, because PostgreSQL does not drop an active slot.
func TestDroppedSlotStopsARunningBridge(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	p := s.start(t)
	s.insert(t, 2)
	s.awaitStored(t, 20*time.Second)
	testkit.Eventually(t, 20*time.Second, func() bool {
		testkit.Column[bool](t, s.url, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = current_database() AND active_pid IS NOT NULL")
		testkit.Exec(t, s.url, `DO $$ BEGIN PERFORM pg_drop_replication_slot(current_database()); EXCEPTION WHEN object_in_use OR undefined_object THEN NULL; END $$`)
		return testkit.Value[int](t, s.url, "SELECT count(*)::int FROM pg_replication_slots WHERE slot_name = current_database()") == 0
	}, "the slot is dropped")
	code := p.Wait(t, 20*time.Second)
	refusal{exitcode.SlotLost, []string{"slot " + s.slot(t), "does not exist"}, "tidegate recover"}.check(t, code, p.Log())
}

// TestClonedDatabaseCannotPublishAsTheOriginal runs a copy of the database with the same configuration, with and without a slot.
func TestClonedDatabaseCannotPublishAsTheOriginal(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	before := s.messages(t)
	clone := s.pg.PlainDatabase(t)
	testkit.Exec(t, clone, outboxTable)
	testkit.Exec(t, clone, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', 'clone', 'placed'); CREATE PUBLICATION clone FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root = true)")
	name := testkit.Value[string](t, clone, "SELECT current_database()::text")
	asClone := change{"TIDEGATE_POSTGRES_URL": clone, "TIDEGATE_SLOT_NAME": name, "TIDEGATE_SLOT_PUBLICATION": "clone"}
	want := refusal{exitcode.Drift, []string{`source "app"`, "database " + s.slot(t), "database " + name}, "source.name"}
	t.Run("without a slot", func(t *testing.T) { s.wantRefusal(t, asClone, want) })
	testkit.Exec(t, clone, "SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')")
	t.Run("with a slot", func(t *testing.T) { s.wantRefusal(t, asClone, want) })
	if n := s.messages(t); n != before {
		t.Errorf("the clone has published %d messages", n-before)
	}
	s.wantRecovery(t, nil)
}

// TestCheckpointBehindTheSlotIsRefused restores an older checkpoint, as after restoring NATS from a backup.
func TestCheckpointBehindTheSlotIsRefused(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	old, from := s.checkpoint(t), s.confirmedSlot(t)
	s.wantRecovery(t, nil)
	newer, to := s.checkpoint(t), s.confirmedSlot(t)
	if from == to || string(old) == string(newer) {
		t.Fatal("nothing was confirmed in between: the test proved nothing")
	}
	s.insert(t, 2)
	s.putCheckpoint(t, old)
	s.wantRefusal(t, nil, refusal{exitcode.NATS, []string{`source "app"`, "ends at " + from.String(), "confirmed up to " + to.String(), "lost"}, "backup"})
	s.putCheckpoint(t, newer)
	s.wantRecovery(t, nil)
}

func TestUnreadableCheckpointIsRefused(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	good := s.checkpoint(t)
	for name, text := range map[string]string{
		"no JSON":         "{",
		"of the future":   strings.Replace(string(good), `"version":`, `"version":1`, 1),
		"without an LSN":  `{"version":2,"source":"app","confirmable":"x"}`,
		"another shape":   `[]`,
		"empty":           "",
		"of other source": strings.Replace(string(good), `"source":"app"`, `"source":"other"`, 1),
	} {
		t.Run(name, func(t *testing.T) {
			s.putCheckpoint(t, []byte(text))
			s.wantRefusal(t, nil, refusal{exitcode.NATS, []string{`checkpoint of source "app"`}, "key app of KV bucket tidegate"})
		})
	}
	s.putCheckpoint(t, good)
	s.wantRecovery(t, nil)
}

// TestDeletedStreamIsNotRecreated also checks that a stream which was created again, or refilled, is not mistaken for the old one.
func TestDeletedStreamIsNotRecreated(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	if err := s.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	s.wantRefusal(t, nil, refusal{exitcode.NATS, []string{"stream OUTBOX", "does not exist any more", "sequences 1 to 2"}, "restore the stream"})
	if s.messages(t) != 0 {
		t.Fatal("the stream was created again")
	}
	s.nats.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.*.*"}})
	s.wantRefusal(t, nil, refusal{exitcode.NATS, []string{"stream OUTBOX", "last sequence is 0", "sequences 1 to 2"}, "restore the stream"})
	for range 3 {
		if _, err := s.js.Publish(t.Context(), "outbox.x.y", nil); err != nil {
			t.Fatal(err)
		}
	}
	s.wantRefusal(t, nil, refusal{exitcode.NATS, []string{"stream OUTBOX", "sequence 2 holds", "sequences 1 to 2"}, "restore the stream"})
	if err := s.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	s.startAfresh(t)
	s.wantClean(t)
}
