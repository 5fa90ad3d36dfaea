package verify

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/parking"
)

// Restore is the end of a recovery. Unlike Repair, it closes the gap once its rows are published, even if a stream has removed them
// again by the time of the second comparison. After a replay, which has published them, it only compares. Errors are *exitcode.Error.
func (v *Verifier) Restore(ctx context.Context, o RepairOptions, replayed bool) (r *Repaired, err error) {
	p, err := v.publisher(ctx, true, func(*pgx.Conn) error { return nil })
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	o.attend = p.attend
	r = &Repaired{}
	if r.Before, err = v.Verify(ctx, o.Options); err != nil {
		return nil, err
	}
	gap := v.gap
	if r.After = r.Before; r.Before.Missing() > 0 && !replayed {
		if r.Published, err = p.publish(ctx, missingOf(r.Before), parking.Request{Late: o.Late}, o.Rate, o.OnPublished); err == nil {
			r.After, err = v.Verify(ctx, o.Options)
		}
		if err != nil {
			return nil, errors.Join(err, r.Before.Close())
		}
	}
	if gap != nil && (len(r.Published.Refused) == 0 || r.After.Missing() == 0) { // a refused row that is parked is not missing
		if err := v.CloseGap(ctx, v.conn, gap); err != nil {
			return nil, errors.Join(errorpolicy.ToExit(err), r.Close())
		}
		v.gap, r.ClosedGap = nil, true
	}
	return r, nil
}
