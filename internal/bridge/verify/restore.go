package verify

import (
	"context"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// Restore is the end of a recovery. Unlike Repair, it closes the gap once its rows are published, even if a stream has removed them
// again by the time of the second comparison. After a replay, which has published them, it only compares. Errors are *exitcode.Error.
func (v *Verifier) Restore(ctx context.Context, o RepairOptions, replayed bool) (r *Repaired, err error) {
	p, err := v.publisher(ctx, publisherOptions{atOnce: true, progress: o.Progress})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()

	switch {
	case o.Replan != nil:
		r, err = v.replanAndPublish(ctx, purpose{publisher: p, needsSlot: !v.Source.Polls()}, o)
	case replayed:
		r, err = v.compareOnly(ctx, purpose{publisher: p}, o.Options)
	default:
		r, err = v.publishMissing(ctx, purpose{publisher: p}, o)
	}
	if err != nil {
		return nil, err
	}

	// complete: the rows of the gap are published. A refused row that is parked is not missing.
	complete := len(r.Published.Refused) == 0 || r.After.Missing() == 0
	// decided: so are all other rows that were to be. After a replay, the comparison may have found rows that were requeued since.
	decided := complete && (!replayed || r.After.Missing() == 0)
	unprovenAreDecided := decided && (o.Dismiss || o.Window.All)
	if err := v.settle(ctx, r, excused{unsent: decided, unproven: unprovenAreDecided}); err != nil {
		return nil, err
	}

	dismiss := decided && o.Dismiss
	endsGap := complete && r.firstGap != nil
	if !dismiss && !endsGap {
		return r, nil
	}
	return v.closeRepaired(ctx, r, r.firstGap, dismiss)
}

// replanAndPublish compares all rows, and passes the result to o.Replan. If any row is missing or in doubt, a whole repair follows.
func (v *Verifier) replanAndPublish(ctx context.Context, why purpose, o RepairOptions) (*Repaired, error) {
	counting := o.Options
	counting.Window.Doubtful = false // so the rows in doubt are counted apart, as left out
	r, err := v.compareOnly(ctx, why, counting)
	if err != nil {
		return nil, err
	}
	if err := o.Replan(r.Before); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if r.Before.Missing()+r.Before.LeftOut() == 0 {
		return r, nil
	}

	if err := r.Close(); err != nil {
		return nil, err
	}
	return v.publishMissing(ctx, why, o)
}

// RequestCopies asks for a copy of each published table. The bridge begins them when it runs.
func (v *Verifier) RequestCopies(ctx context.Context) error {
	if err := v.dialNATS(ctx); err != nil {
		return err
	}
	for _, name := range v.Source.TableNames() {
		if _, err := parking.AskCopy(ctx, v.conn, v.sourceName(), name, nil); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	return nil
}
