package accept

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// findUndecided adds a finding if another relay may have marked rows of a polling source: see earlier.Search.Undecided.
func (a *Acceptance) findUndecided(ctx context.Context) error {
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if a.undecided, err = earlier.In(a.source, a.conn).Undecided(ctx, sql); len(a.undecided) == 0 {
		return err
	}

	a.Findings = append(a.Findings, history.Finding{
		What: earlier.DescribeUndecided(a.undecided),
		Lost: "nothing if another relay has published them; their events if tidegate has, and NATS has lost its data",
	})
	for _, o := range a.undecided {
		a.State.Undecided = append(a.State.Undecided, o.Table.Name)
	}
	return nil
}

// IsTakeover reports whether all there is to accept is that another relay has published the marked rows.
func (a *Acceptance) IsTakeover() bool { return len(a.undecided) > 0 && len(a.Findings) == 1 }

func (a *Acceptance) undecidedIn(stream string) []*source.Outbox {
	return slices.DeleteFunc(slices.Clone(a.undecided), func(o *source.Outbox) bool { return o.StreamName != stream })
}

// ifNeverStarted returns the advice for a polling source that has lost nothing, because it is new.
func (a *Acceptance) ifNeverStarted() string {
	if len(a.undecided) > 0 {
		return "; if this source was never started, use tidegate accept --yes instead"
	}
	return neverStarted
}

// recordOwnMarks records that this source has marked the rows of the undecided outboxes. Their gap must be open, because a bridge that waits
// for the decision goes on at once.
func (a *Acceptance) recordOwnMarks(ctx context.Context) error {
	for _, o := range a.undecided {
		if err := a.store().Under(slotlock.None).RecordNoTakeover(ctx, o); err != nil {
			return err
		}
	}
	return nil
}

// recordTakeovers records that another relay has marked the rows of the undecided outboxes. The first start of a source reads those rows
// again, so that relay may still be running.
func (a *Acceptance) recordTakeovers(ctx context.Context) error {
	if len(a.undecided) == 0 {
		return nil
	}
	if _, err := a.conn.EnsureParkedBucket(ctx, a.source.Replicas(), false, parking.Prefixes(a.sourceName())...); err != nil {
		return errorpolicy.FromNATS(err)
	}
	neverPolled := func() (bool, error) { return a.store().NeverPolled(ctx) }
	for _, o := range a.undecided {
		if err := a.store().Under(slotlock.None).RecordTakeover(ctx, o, outboxsql.Beginning{}, neverPolled); err != nil {
			return err
		}
	}
	return nil
}
