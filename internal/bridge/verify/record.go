package verify

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// record stores what a repair has achieved: it settles the boundaries, dismisses rows, and closes the gap, as far as the outcome allows.
func (v *Verifier) record(ctx context.Context, r *Repaired, outcome repair.Outcome) (err error) {
	if outcome.Purpose != repair.FinishReplay { // it has not selected the rows that the slot has not sent
		if err := v.settle(ctx, r, outcome); err != nil {
			return err
		}
	}

	store := v.store().Under(slotlock.None)
	closes := outcome.Open != nil && outcome.ClosesGap()
	if outcome.Dismisses() {
		err = store.RecordDismissal(ctx, r.Before.At, outcome.Open)
	} else if closes {
		err = store.CloseGap(ctx, outcome.Open)
	}
	if err == nil && closes {
		v.gap = nil
		r.ClosedGap = true
	}
	return err
}

// settle removes from the boundaries the rows that are stored now, or excused.
func (v *Verifier) settle(ctx context.Context, r *Repaired, outcome repair.Outcome) error {
	after := map[string]*missing.Counts{}
	var compared []*source.Outbox
	for i := range r.After.Tables {
		counts := &r.After.Tables[i]
		after[counts.Table] = counts
		compared = append(compared, v.Source.Outbox(counts.Table))
	}
	if _, err := v.lostOf(ctx, compared, true); err != nil { // losses are saved first, because a settlement forgets the rows that are deleted
		return err
	}

	for i, s := range r.settlements {
		left := after[r.Before.Tables[i].Table]
		if left == nil { // the second comparison has failed for it
			continue
		}
		s.Unsent = outcome.ExcusesUnsent() || left.Unsent == 0
		s.Unproven = outcome.ExcusesUnproven() || left.Unproven == 0
		s.Skipped = outcome.ExcusesUnproven()
		if err := v.store().Under(slotlock.None).Settle(ctx, v.Source.Outbox(left.Table), s); err != nil {
			return err
		}
	}
	return nil
}
