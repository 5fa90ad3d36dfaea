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
func (s *Starter) keepSlot(ctx context.Context, lock *slotlock.Lock, o *pipeline.Options, found *findings) (_ *oldrows.Snapshot, err error) {
	if pipeline.IsIntact(o.Found, found.checkpoint) {
		err = s.prepareExistingSlot(ctx, o, found)
	} else {
		err = s.ensurePublications(ctx, lock, o.Mode, found)
	}
	if err != nil {
		return nil, err
	}
	return s.snapshotBesideSlot(ctx, found)
}

func (s *Starter) snapshotBesideSlot(ctx context.Context, found *findings) (*oldrows.Snapshot, error) {
	return oldrows.BesideSlot(ctx, s.source, found.sql, oldrows.Slot{Confirmed: found.server.Slot.Confirmed, Covered: found.checkpoint.Position})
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
