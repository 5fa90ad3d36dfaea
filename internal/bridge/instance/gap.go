package instance

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
)

// ShowGap reads whether the source has an open gap, and reports it. It narrows one whose rows a replay has published, and checks lock
// before that.
func (r *Resources) ShowGap(ctx context.Context, lock *slotlock.Lock) error {
	gap, err := records.Of(r.Source, r.Conn).Under(lock).NarrowGap(ctx)
	if r.ReportDamage(err) { // no new row depends on it
		r.hasGap.Store(true)
		return nil
	}
	if err != nil {
		return err
	}
	why := ""
	if gap != nil {
		why = gap.String() + "; " + records.GapHint
	}
	r.OwesComparison.Store(gap.OnlyOwesComparison())
	hadGap := r.hasGap.Swap(gap != nil)
	if gap != nil && !hadGap {
		r.Log.WarnContext(notice.InResult.Mark(ctx), "a gap is open", "reason", gap.String(), "hint", records.GapHint)
	}
	r.Health.Degrade(health.ProblemGap, why)
	return nil
}

// RefreshGap notices that a command has closed the gap. While a bridge runs, only that bridge opens one.
func (r *Resources) RefreshGap(ctx context.Context) {
	if r.hasGap.Load() {
		_ = r.ShowGap(ctx, slotlock.None) // after an error the gap is still reported
	}
}
