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
// Nor does it write once an instance has begun to poll: that one has opened the gap, which may be closed by now.
func (s Store) OpenPolledGap(ctx context.Context, gap *missing.Gap) error {
	open, err := s.readGap(ctx)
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
	// If an instance begins after this, and finds the same gap, it changes the revision of open.
	if first, err := s.NeverPolled(ctx); err != nil || !first {
		return err
	}

	sql, err := s.source.ConnectSQL(ctx, "takeover")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := gap.End(ctx, sql); err != nil {
		return err
	}
	if err := s.widenGap(ctx, open, gap); !errors.Is(err, publish.ErrChanged) { // by another instance, for the same reason
		return err
	}
	return nil
}
