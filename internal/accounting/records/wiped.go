package records

import (
	"context"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// OpenPolledGap opens a gap of earlier.Search.PolledUses, and sets its end in gap. It writes nothing if the open gap has a loss of each of these
// streams, Whole where this one is. A recovery may have opened that, and could not close a gap that was written again.
func (r Store) OpenPolledGap(ctx context.Context, gap *missing.Gap) error {
	open, err := r.readGap(ctx)
	if err != nil {
		return err
	}
	covered := true
	for stream, loss := range gap.Losses {
		known, ok := open.Losses[stream]
		widens := loss.Whole && !known.Whole
		if !ok || widens {
			covered = false
		}
	}
	if covered {
		return nil
	}
	sql, err := r.source.ConnectSQL(ctx, "takeover")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := gap.End(ctx, sql); err != nil {
		return err
	}
	if err := r.RecordGap(ctx, gap); !errors.Is(err, publish.ErrChanged) { // by another instance, for the same reason
		return err
	}
	return nil
}
