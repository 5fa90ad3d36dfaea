package pipeline

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// These guards stand behind others, which hide them from a test of the whole bridge.

// confirmations is a replication connection that records the highest confirmed LSN.
type confirmations struct {
	Replication
	highest decoder.LSN
}

func (c *confirmations) Confirm(lsn decoder.LSN) { c.highest = lsn }

func (noDrift) Verified() *drift.Catalog { return nil }

// linkedSession returns a session that has finished everything up to LSN 7, and whose background jobs never run.
func linkedSession() *Session {
	s := unconnectedSession()
	s.Resources.Link = liveness.NewLink()
	s.Resources.Link.Back()
	s.o.Postgres.Drift = noDrift{}
	s.Spawn = func(func(context.Context)) {}
	s.tracker.confirmable = 7
	return s
}

func TestNothingIsConfirmedOrSavedWhileALossIsSuspected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, postgres := linkedSession(), &confirmations{}
		s.replication = postgres
		s.saved.Confirmable = 5
		step := func(wantConfirmed decoder.LSN, wantSaving bool) {
			t.Helper()
			s.confirm()
			s.startCheckpoint(time.Now())
			if postgres.highest != wantConfirmed || s.saving != wantSaving {
				t.Errorf("confirmed %v, saving %v; want %v, %v", postgres.highest, s.saving, wantConfirmed, wantSaving)
			}
		}
		err := s.streamChecker.ConfirmTwice(t.Context(), func(context.Context) error {
			if !s.streamChecker.Suspected() {
				return &publish.LostError{Stream: "S"}
			}
			step(0, false)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		step(5, true)
	})
}

func TestACheckpointEndsACopyOnlyWhenItsRowsAreStored(t *testing.T) {
	for copiedUpTo, want := range map[decoder.LSN]string{7: "", 8: PhaseReplay} {
		s := linkedSession()
		s.saved.Phase = PhaseReplay
		s.oldUpTo = copiedUpTo
		if got := s.nextCheckpoint(time.Now()).checkpoint.Phase; got != want {
			t.Errorf("with a copy up to %v, the phase is %q, want %q", copiedUpTo, got, want)
		}
	}
}

func TestALookUpIsVoidIfTheLinkHasDroppedAgain(t *testing.T) {
	s := linkedSession()
	s.Publisher.Disconnected(time.Now())
	s.Resources.Link.Lost(nil)
	for dropsBefore, want := range []bool{true, false} {
		if err := s.reconciled(publish.ReasonDisconnected, uint64(dropsBefore), nil, nil, time.Now()); err != nil {
			t.Fatal(err)
		}
		if _, uncertain := s.Publisher.Uncertain(); uncertain != want {
			t.Errorf("after a look-up that began after %d of 1 drops, outcomes are unknown: %v", dropsBefore, uncertain)
		}
	}
}

func TestNoRowIsSkippedAfterARestore(t *testing.T) {
	f := newTestReceiver(t)
	f.storedUpTo = event.Position{Timeline: 1, Commit: 100}
	restored := errors.New("PostgreSQL was restored")
	f.rolledBack = func(time.Time) error { return restored }
	begin := func(commit decoder.LSN, after time.Duration) error {
		return f.Handle(&decoder.Message{Kind: decoder.KindBegin, Begin: decoder.Begin{FinalLSN: commit, CommitTime: f.storedBefore.Add(after)}}, 0)
	}
	if err := errors.Join(begin(50, -time.Second), begin(101, time.Second)); err != nil {
		t.Errorf("a transaction that is sent again, or a new one, ends the session: %v", err)
	}
	if err := begin(50, time.Second); !errors.Is(err, restored) {
		t.Errorf("a new transaction at a published position ends with %v", err)
	}
}

// endingAt is a replication connection to a server whose WAL ended at an LSN when the session began.
type endingAt struct {
	Replication
	end decoder.LSN
}

func (r endingAt) System() slot.System { return slot.System{WALEnd: r.end} }

func TestTheOverlapWithAFormerDatabaseLastsUntilTheBacklogIsPublished(t *testing.T) {
	for end, want := range map[decoder.LSN]bool{7: false, 8: true} {
		s := linkedSession()
		s.replication = endingAt{end: end}
		s.saved.Overlaps = true
		if got := s.nextCheckpoint(time.Now()).checkpoint.Overlaps; got != want {
			t.Errorf("with a backlog up to %v, the checkpoint overlaps: %v", end, got)
		}
	}
}

// slotAt is a replication connection to a slot with a confirmed LSN.
type slotAt struct {
	Replication
	confirmed decoder.LSN
	err       error
}

func (slotAt) History(context.Context) (slot.History, error) { return slot.History{}, nil }
func (slotAt) Walsender() slot.Walsender                     { return slot.Walsender{} }
func (slotAt) Wake()                                         {}
func (r slotAt) Start(context.Context) (decoder.LSN, error)  { return r.confirmed, r.err }

func TestASnapshotIsUsedOnlyWithTheSlotThatExportedIt(t *testing.T) {
	for found, want := range map[slotAt]error{
		{confirmed: 7}:                  nil,
		{confirmed: 8}:                  errorpolicy.ErrConcurrentStart,
		{err: &slot.MissingSlotError{}}: errorpolicy.ErrConcurrentStart,
	} {
		s := linkedSession()
		s.in, s.routed = inflight.NewQueue(), inflight.NewQueue()
		s.o.Created = &slot.Created{ConsistentPoint: 7}
		s.o.Postgres.Connect = func(context.Context, slot.Config) (Replication, error) { return found, nil }
		err := s.acquireSlot(t.Context())
		if !errors.Is(err, want) {
			t.Errorf("with the slot %+v: got %v, want %v", found, err, want)
		}
	}
}

func TestASessionConfirmsNothingAfterALossOrATakeover(t *testing.T) {
	for why, want := range map[error]decoder.LSN{errorpolicy.ErrShutdown: 7, &publish.LostError{}: 0, &publish.ConflictError{}: 0} {
		s, postgres := linkedSession(), &confirmations{}
		s.replication = postgres
		s.saved.Confirmable = 7
		err := s.finalCheckpoint(why)
		if err != nil || postgres.highest != want {
			t.Errorf("after %T: confirmed %v, want %v; error %v", why, postgres.highest, want, err)
		}
	}
}

func TestACheckpointNeverGoesBackWhenTheSlotDoes(t *testing.T) {
	s := linkedSession()
	s.saved = publish.Checkpoint{Confirmable: 100, Position: event.Position{Timeline: 1, Commit: 99}, CommittedAt: time.Unix(1, 0)}
	next := s.nextCheckpoint(time.Now()).checkpoint
	if next.Confirmable != s.saved.Confirmable || next.Position != s.saved.Position || next.CommittedAt.IsZero() {
		t.Errorf("got %+v after %+v", next, s.saved)
	}
}

func TestADisconnectionCountsAlthoughTheLinkIsBack(t *testing.T) {
	s := linkedSession()
	s.link().Lost(nil)
	s.link().Back()
	if s.connected() {
		t.Error("acknowledgements are still expected")
	}

	err := s.linkChanged(time.Now())
	_, uncertain := s.Publisher.Uncertain()
	if err != nil || !uncertain {
		t.Errorf("outcomes are unknown: %v; error %v", uncertain, err)
	}
}
