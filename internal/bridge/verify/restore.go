package verify

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// Restore is the end of a recovery. Unlike Repair, it closes the gap once its rows are published, even if a stream has removed them
// again by the time of the second comparison. After a replay, which has published them, it only compares. Errors are *exitcode.Error.
func (v *Verifier) Restore(ctx context.Context, o RepairOptions, replayed bool) (r *Repaired, err error) {
	p, err := v.publisher(ctx, true, func(*pgx.Conn) error { return nil })
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	if o.Replan != nil {
		r, err = v.replanAndFillIn(ctx, p, o)
	} else {
		r, err = v.fillIn(ctx, p, o, !replayed)
	}
	if err != nil {
		return nil, err
	}
	complete := len(r.Published.Refused) == 0 || r.After.Missing() == 0 // a refused row that is parked is not missing
	// After a replay, the comparison may have found rows that were requeued since.
	decided := complete && (!replayed || r.After.Missing() == 0)
	if err := v.settle(ctx, r, decided, decided && (o.Dismiss || o.Window.All)); err != nil {
		return nil, err
	}
	if dismiss := decided && o.Dismiss; dismiss || r.firstGap != nil && complete {
		return v.closeRepaired(ctx, r, r.firstGap, dismiss)
	}
	return r, nil
}

// replanAndFillIn is fillIn, after a comparison for the plan. If that finds nothing to publish, it is the only one.
func (v *Verifier) replanAndFillIn(ctx context.Context, p *publisher, o RepairOptions) (*Repaired, error) {
	o.needsSlot = !v.Source.Polls()
	counting := o
	counting.Window.Doubtful = false
	r, err := v.fillIn(ctx, p, counting, false)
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
	return v.fillIn(ctx, p, o, true)
}

// RequestCopies asks for a copy of each published table. The bridge begins them when it runs.
func (v *Verifier) RequestCopies(ctx context.Context) error {
	if err := v.dialNATS(ctx); err != nil {
		return err
	}
	for _, name := range v.Source.TableNames() {
		if _, err := parking.AskCopy(ctx, v.conn, v.Source.Config.Source.Name, name, nil); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	return nil
}
