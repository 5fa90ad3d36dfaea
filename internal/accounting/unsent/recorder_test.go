package unsent_test

import (
	"maps"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// markPartsUnsent records what a bridge finds in partitions that were attached with rows.
func markPartsUnsent(b *outboxsql.Boundary) {
	b.Parts = maps.Clone(b.Parts)
	for oid, part := range b.Parts {
		part.Unsent = true
		b.Parts[oid] = part
	}
}

func TestUnsentRowsOutliveRestartsAndIncidents(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.put(parking.BoundaryKey("app", "public.other"), "garbage") // it must not affect the second outbox
	s.exec("INSERT INTO outbox (id, status) VALUES ('added', 'NEW'), ('done', 'SENT'), ('failed', 'FAILED')")
	s.attach("brought")
	s.start(checkpointOf("other"))
	s.editBoundary(markPartsUnsent)
	s.exec("INSERT INTO outbox VALUES ('sent'); UPDATE outbox SET status = 'NEW' WHERE id = 'failed'")

	const known = "added:added_outbox brought:attached "
	both := checkpointOf("other", "outbox")
	s.start(both)
	s.wantKept("after a restart", s.boundary(), known+"failed:requeued")

	s.editBoundary(func(b *outboxsql.Boundary) { b.Selection.Pending = []string{"QUEUED"} })
	s.start(both)
	const doubted = known + "failed:unproven sent:unproven"
	s.wantKept("with other settings", s.boundary(), doubted)

	s.exec("INSERT INTO outbox VALUES ('unverified')")
	s.put(parking.VerifiedKey("app", "public.outbox"), "garbage")
	s.start(both)
	s.wantKept("after damage to verification", s.boundary(), doubted+" unverified:unproven")

	s.exec("DELETE FROM outbox WHERE id = 'unverified'; INSERT INTO outbox (id, status) VALUES ('withheld', 'FAILED')")
	restored := s.recorder(both)
	restored.Replaced = true
	s.must(restored.Doubt(t.Context(), slotlock.None, s.source.Outboxes))
	s.exec("UPDATE outbox SET status = 'NEW' WHERE id = 'withheld'")
	s.wantKept("after a restore from a dump", s.boundary(), doubted+" withheld:unproven")
}

func TestARestoreLeavesNoRecordOfTheUndoneTransactions(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.start(nil)
	undone := outboxsql.RowSet{XID: 1 << 30}
	s.editBoundary(func(b *outboxsql.Boundary) {
		b.Withheld, b.AddedOutbox = undone, undone
		b.BeforeStart = undone
	})
	s.must(s.records().Under(slotlock.None).Watch(t.Context(), "public.outbox", records.Watched{IDs: []string{"undone"}}))

	s.must(s.recorder(nil).Doubt(t.Context(), slotlock.None, s.source.Outboxes))
	b := s.boundary()
	for _, set := range []outboxsql.RowSet{b.Withheld, b.AddedOutbox, b.BeforeStart} {
		if set.XID == 0 || set.XID >= undone.XID {
			t.Errorf("the boundary is %+v, want the present transaction ids", b)
		}
	}
	s.wantCount("")
}

func TestTheRowsOfEveryAbsenceOfAnOutboxAreUnsent(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.attach("brought")
	s.start(nil)
	s.editBoundary(markPartsUnsent)
	leaveAndReturn := func(year int) {
		outboxes, tables := s.source.Outboxes, s.source.Slot.Tables
		s.source.Outboxes = outboxes[:1]
		s.source.Slot.Tables = []string{"public.other"}
		cp := checkpointOf("other", "outbox")
		cp.CommittedAt = time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
		cp.Horizon = []byte(`{"xid":3}`)
		s.start(cp)
		s.source.Outboxes, s.source.Slot.Tables = outboxes, tables
		s.start(checkpointOf("other"))
	}

	// The transaction of the row "open" has begun before the outbox left.
	s.exec("INSERT INTO outbox (id, created_at) VALUES ('before', '2019-06-01'), ('open', '2019-12-31 23:00Z'), ('first', '2020-06-01')")
	leaveAndReturn(2020)
	const kept = "before:unproven brought:attached first:added_outbox open:added_outbox"
	s.wantKept("after one absence", s.boundary(), kept)

	s.exec("INSERT INTO outbox (id, created_at) VALUES ('second', '2021-06-01')")
	leaveAndReturn(2021)
	s.wantKept("after two", s.boundary(), kept+" second:added_outbox")
}

func TestWhatTheRecordsOfAReleaseWithoutBoundariesProve(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = insert, publish_via_partition_root); INSERT INTO outbox VALUES ('row')")
	table, err := s.outbox.Fitting(t.Context(), s.sql)
	s.must(err)
	derive := func(cp publish.Checkpoint, replay bool) outboxsql.Boundary {
		recorder := s.recorder(&cp)
		recorder.Replay = replay
		b, err := recorder.Derive(t.Context(), s.outbox, table, outboxsql.Boundary{})
		s.must(err)
		return b
	}

	var plain publish.Checkpoint
	s.wantKept("without a takeover", derive(plain, false), "row:unproven")
	s.must(s.records().Under(slotlock.None).RecordNoTakeover(t.Context(), s.outbox))
	s.wantKept("with one", derive(plain, false), "")
	s.wantKept("after a lost slot", derive(plain, true), "row:unproven")
	s.wantKept("after an accepted loss", derive(publish.Checkpoint{AcceptedAt: time.Unix(1, 0)}, false), "row:unproven")

	s.attach("one")
	s.attach("two")
	s.wantKept("with attached partitions", derive(plain, false), "one:unproven two:unproven")
	s.exec("ALTER PUBLICATION tidegate ADD TABLE other")
	s.wantKept("beside another table", derive(plain, false), "one:unproven row:unproven two:unproven")

	s.source.Config.Slot.Snapshot = "skip" // older rows are then left out on purpose
	s.release("one")
	s.exec("DELETE FROM two; INSERT INTO outbox VALUES ('two')")
	s.wantKept("with partitions that have no unsent row", derive(plain, false), "")
}

func TestRowsThatTheRoleMayNotReadAreAllKept(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.exec("INSERT INTO outbox VALUES ('hidden'); SET ROLE pg_monitor")
	s.start(checkpointOf("other"))
	s.exec("RESET ROLE")
	if b := s.boundary(); b.AddedOutbox.XID == 0 || b.Withheld.XID == 0 {
		t.Errorf("the boundary is %+v, want one with all rows", b)
	}
}

func TestNoBoundaryIsMadeForATableThatWasNotExamined(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.exec("ALTER TABLE other RENAME TO away; INSERT INTO outbox VALUES ('row')")
	s.must(s.recorder(nil).Doubt(t.Context(), slotlock.None, s.source.Outboxes))
	if b := s.boundary(); !b.Unproven.IsZero() {
		t.Errorf("an incident has made the boundary %+v", b)
	}

	s.source.Config.Slot.Snapshot = "skip"
	s.exec("SET ROLE pg_monitor")
	s.start(nil)
	s.exec("RESET ROLE")
	if b := s.boundary(); b.BeforeStart.XID == 0 || b.Skipped.Rows != 0 {
		t.Errorf("the boundary is %+v, want all rows as skipped, and no count", b)
	}
	if b, err := s.records().StoredBoundary(t.Context(), s.source.Outboxes[0]); b.Of != (outboxsql.Identity{}) || err != nil {
		t.Errorf("the missing table has the boundary %+v (%v)", b, err)
	}
}

func TestANewBoundaryTakesOverOnlyWhatStillApplies(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.exec("INSERT INTO outbox VALUES ('row')")
	s.start(nil)
	s.editBoundary(func(b *outboxsql.Boundary) { b.AddedOutbox = outboxsql.RowSet{XID: 1, Column: "renamed", UpTo: "9"} })
	s.start(checkpointOf("other", "outbox"))
	if b := s.boundary(); !b.AddedOutbox.IsZero() || b.Unproven.IsZero() {
		t.Errorf("the column of a bound is gone, but the boundary is %+v", b)
	}

	s.editBoundary(func(b *outboxsql.Boundary) {
		b.Of.Database++
		b.Left.At = time.Unix(1, 0)
		b.Parts = map[uint32]outboxsql.Attached{1: {Token: "of another database"}}
	})
	s.start(checkpointOf("other"))
	if b := s.boundary(); len(b.Parts) > 0 || b.AddedOutbox.After.At.IsZero() {
		t.Errorf("the outbox has returned in another database, and the boundary is %+v", b)
	}
}
