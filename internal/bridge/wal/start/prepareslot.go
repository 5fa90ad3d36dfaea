package start

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// prepareSlot gets the slot and its publications ready for a session. It returns the snapshot of the rows that go before those of the
// slot, or nil if there are none. It sets o.Created if it creates the slot.
func (s *Starter) prepareSlot(ctx context.Context, lock *slotlock.Lock, o *pipeline.Options, found *findings) (*oldrows.Snapshot, error) {
	if !o.Mode.MakesSlot() {
		if err := s.prepareExistingSlot(ctx, o, found); err != nil || o.Mode != pipeline.ModeResume {
			return nil, err
		}
		return s.prepareAdding(ctx, o, found)
	}

	if o.Mode.ReadsTables() && pipeline.KeepsSlot(o.Found, found.checkpoint) {
		snapshot, err := s.keepSlot(ctx, lock, o, found)
		if !slot.IsStuck(err) {
			return snapshot, err
		}
		s.log.Warn("replacing the slot, which cannot pass the time in which the publication did not exist; the events of rows that were deleted since its creation are lost",
			"slot", s.slotName(), "error", err)
	}

	// If an earlier replay has published the rows of an open gap, record that first. Only the checkpoint's empty
	// phase shows that this replay has ended, and SavePhase is about to set a phase.
	if _, err := s.res.Records().Under(lock).NarrowGap(ctx); kvrecord.UnlessDamaged(err) != nil {
		return nil, err
	}
	if err := pipeline.SavePhase(ctx, lock, s.res, found.checkpoint, o.Mode, o.Streams); err != nil {
		return nil, err
	}
	created, err := s.createSlot(ctx, lock, o.Mode, found)
	if err != nil {
		return nil, err
	}
	o.Created = created
	if !o.Mode.ReadsTables() {
		return nil, nil
	}
	return oldrows.OfNewSlot(created), nil
}

// keepSlot goes on with the slot of an unfinished copy or replay. The publications are checked before the snapshot is taken. So a row
// that they have left out until then is in the snapshot, and a later change of theirs is drift.
func (s *Starter) keepSlot(ctx context.Context, lock *slotlock.Lock, o *pipeline.Options, found *findings) (*oldrows.Snapshot, error) {
	if pipeline.IsIntact(o.Found, found.checkpoint) {
		if err := s.prepareExistingSlot(ctx, o, found); err != nil {
			return nil, err
		}
		return s.snapshotBesideSlot(ctx, found)
	}

	if err := s.ensurePublications(ctx, lock, o.Mode, found); err != nil {
		return nil, err
	}
	snapshot, err := s.snapshotBesideSlot(ctx, found)
	if err != nil {
		return nil, err
	}
	if err := s.passDrift(ctx, lock, o.Mode, found, snapshot); err != nil {
		snapshot.Close(ctx)
		return nil, err
	}
	return snapshot, nil
}

// passDrift keeps the order if the publication may have left rows out since the interrupted attempt. Those rows are in the snapshot, and
// would overtake the slot's older ones. So the slot is advanced beyond that time, if the snapshot has all rows that it passes.
func (s *Starter) passDrift(ctx context.Context, lock *slotlock.Lock, mode pipeline.StartMode, found *findings, snapshot *oldrows.Snapshot) error {
	upto, drifted := s.drift.Since(found.checkpoint)
	if drifted == nil {
		return nil
	}
	outboxes := s.source.Outboxes
	if mode == pipeline.ModeReplay {
		outboxes = s.source.Kept()
	}
	hasAll, err := snapshot.HasRowsOfSlot(ctx, s.source, found.sql, found.keptSlot(), upto, outboxes)
	if err != nil {
		return err
	}
	if !hasAll {
		s.log.Warn("the slot has the only copy of some events; rows that the publication has left out go before them, even if they are newer",
			"slot", s.slotName(), "cause", drifted)
		return nil
	}

	s.log.Info("the slot may have missed rows, so its rows are published from their tables", "slot", s.slotName(), "cause", drifted)
	if err := lock.Check(ctx); err != nil {
		return err
	}
	if err := slot.Advance(ctx, found.sql, s.slotName(), upto); err != nil {
		return err
	}
	found.server.Slot.Confirmed = upto
	return snapshot.ReadSlot(ctx, s.source, found.sql, found.keptSlot())
}

func (s *Starter) snapshotBesideSlot(ctx context.Context, found *findings) (*oldrows.Snapshot, error) {
	return oldrows.BesideSlot(ctx, s.source, found.sql, found.keptSlot())
}

func (f *findings) keptSlot() oldrows.Slot {
	return oldrows.Slot{Confirmed: f.server.Slot.Confirmed, Covered: f.checkpoint.Position}
}

// prepareExistingSlot checks the publications of an existing slot. If the slot has sent rows, they are also compared with
// their state in the checkpoint. A slot that is adopted for the first time has no such saved state.
func (s *Starter) prepareExistingSlot(ctx context.Context, o *pipeline.Options, found *findings) error {
	if err := s.source.EnsureFeatures(ctx, found.sql, publishedBefore(o.Mode, found.checkpoint), false); err != nil {
		return err
	}
	var saved *publish.Checkpoint
	if !isFirst(o.Mode) {
		saved = found.checkpoint
		o.Baseline = saved.Catalog
	}
	return s.drift.Begin(ctx, found.sql, found.server, saved)
}
