package acceptance_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

var (
	publishOlder = change{"TIDEGATE_SLOT_SNAPSHOT": "publish"}
	skipOlder    = change{"TIDEGATE_SLOT_SNAPSHOT": "skip"}
)

// TestFirstStartRequiresADecisionAboutOlderRows checks that the bridge never guesses what to do with rows that are older than the slot.
func TestFirstStartRequiresADecisionAboutOlderRows(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.insert(t, 5)
	s.wantRefusal(t, nil, refusal{exitcode.Usage, []string{"first time", "public.outbox: 5"}, "slot.snapshot to publish"})
	slots := testkit.Value[int](t, s.url, `SELECT count(*)::int FROM pg_replication_slots WHERE slot_name = current_database()`)
	if slots != 0 || s.messages(t) != 0 {
		t.Errorf("without a decision, %d slots were created and %d messages published", slots, s.messages(t))
	}
	s.wantRecovery(t, publishOlder)
	for _, m := range s.readStream(t, "OUTBOX") {
		if m.header("Tidegate-Late") != "initial" || m.header("Tidegate-Position") != "" {
			t.Errorf("message %d is not marked as older than the slot: %v", m.Sequence, m.Header)
		}
	}
	s.insert(t, 2)
	s.wantRecovery(t, nil) // the setting is only needed once
}

// TestFirstStartSkipsOlderRows revokes SELECT on the outbox, because no row is read from it.
func TestFirstStartSkipsOlderRows(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	testkit.Exec(t, s.url, "REVOKE SELECT ON outbox FROM "+s.role.Name)
	s.insert(t, 5)
	p := s.startWith(t, skipOlder)
	s.insert(t, 3)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) >= 3 }, "the newer rows are stored")
	stop(t, p)
	report := s.compare(t)
	if report.Missing != 5 || report.Stored != 3 || report.Extra+report.Duplicate+report.OutOfOrder+report.Late != 0 {
		t.Fatalf("five rows are older than the slot, three newer: %v", report)
	}
}

// TestFirstStartPublishesOlderRowsUnderLoad checks that snapshot and stream join without gap or overlap.
func TestFirstStartPublishesOlderRowsUnderLoad(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	w := load.Write(t, s.url, 300, 1)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.rows(t) > 200 }, "rows are written")
	older := s.rows(t)
	p := s.startWith(t, publishOlder)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) > uint64(older)+200 }, "more rows are stored")
	w.End()
	s.awaitStored(t, 20*time.Second)
	stop(t, p)
	s.wantClean(t)
	late := s.compare(t).Late
	if late < older || late == s.rows(t) {
		t.Fatalf("at least %d of %d rows were older than the slot, %d are marked as late", older, s.rows(t), late)
	}
}

// TestKilledInitialCopyResumesWithoutDuplicates kills the bridge in the middle of the initial copy, and starts it again after
// the stream's duplicate window.
func TestKilledInitialCopyResumesWithoutDuplicates(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := sharedSystem(t)
	const older = 20_000
	testkit.Exec(t, s.url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', 'o' || (i % 100), 'imported', to_jsonb(i) FROM generate_series(1, $1) i`, older)
	slow := change{"TIDEGATE_SLOT_SNAPSHOT": "publish", "TIDEGATE_PUBLISH_MAX_IN_FLIGHT": "1"}
	for round := range 2 {
		stored := s.messages(t)
		p := s.startWith(t, slow)
		testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) > stored+1000 }, "more rows are stored in round %d", round+1)
		p.Kill(t)
		if n := s.messages(t); n >= older {
			t.Fatalf("all %d rows were published before the kill: the test proved nothing", n)
		}
		s.insert(t, 2)
		testkit.AwaitForgottenIDs(t, s.js, "OUTBOX")
	}
	p := s.startWith(t, publishOlder)
	s.insert(t, 2)
	s.awaitStored(t, 30*time.Second)
	p.WaitLog(t, 20*time.Second, "initial copy complete")
	s.insert(t, 2)
	s.awaitStored(t, 20*time.Second)
	stop(t, p)
	s.wantClean(t)
	if n := s.messages(t); n != older+8 {
		t.Errorf("%d messages of %d rows", n, older+8)
	}
}

// TestOlderRowThatCannotBePublishedIsParked checks that the first start continues, and that a retry under another subject
// publishes the row.
func TestOlderRowThatCannotBePublishedIsParked(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.insert(t, 3)
	testkit.Exec(t, s.url, "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES ($1, 'order', repeat('a', 5000), 'placed')", rollupID)
	s.insert(t, 3)
	p := s.startWith(t, publishOlder)
	if row := s.awaitParked(t, 1)[0]; row.ID != rollupID || !contains(row.Reason, "subject has 50") {
		t.Errorf("parked is %s: %s", row.ID, row.Reason)
	}
	s.insert(t, 2)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) == uint64(s.rows(t)-1) }, "the others are published")
	stop(t, p)
	s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
	s.wantRecovery(t, outboxes(`[{"table": "public.outbox", "subject": "outbox.{aggregate_type}.{partition:8}"}]`))
}
