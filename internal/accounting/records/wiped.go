package records

import (
	"context"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// OpenPolledGap stores the gap that the first start of a polling source has found: see earlier.Search.PolledUses. It sets the end of gap.
// It writes nothing in two cases:
//
//   - The open gap already covers these losses. A running recovery may have opened it, and could not close it after another write.
//   - Another instance has begun to poll. That instance has stored the gap, and an operator may have repaired and closed it since.
func (s Writer) OpenPolledGap(ctx context.Context, gap *missing.Gap) error {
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
	// Another instance may begin to poll just after this check, and store the same gap. That does no harm: open was read before, so our
	// write then fails with ErrChanged.
	if first, err := s.NeverPolled(ctx); err != nil || !first {
		return err
	}
	return s.OpenGapOver(ctx, open, gap)
}

// ClosedGap returns the record of the gap for OpenGapOver. It returns nil if a gap is open.
func (s Store) ClosedGap(ctx context.Context) (*OpenGap, error) {
	stored, err := s.readGap(ctx)
	if err != nil || stored.Why != "" {
		return nil, err
	}
	return stored, nil
}

// OpenGapOver ends gap at the present moment, and merges it into a record that the caller has read. It writes nothing if another process
// has written the record since. That process has found the same loss, or has repaired it.
func (s Writer) OpenGapOver(ctx context.Context, read *OpenGap, gap *missing.Gap) error {
	sql, err := s.source.ConnectSQL(ctx, "takeover")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := gap.End(ctx, sql); err != nil {
		return err
	}
	if err := s.widenGap(ctx, read, gap); !errors.Is(err, publish.ErrChanged) {
		return err
	}
	return nil
}
