package unsent

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// KeepSelections restores the selections that RecordBoundaries has stored, until ctx ends. The caller must hold the slot.
//
// First starts, and releases up to 0.5.0, store their selection even if they then fail to get the slot. A wider one would vouch for rows that this session
// passes over, and a narrower one would make tidegate maintain keep every row. That happens just after a takeover, so the checks get rarer.
func (r *Recorder) KeepSelections(ctx context.Context) {
	backoff := retry.Backoff{First: time.Second / 2, Max: 5 * time.Minute}
	for delay := backoff.First; retry.Sleep(ctx, delay) == nil; delay = backoff.Next(delay) {
		for o, own := range r.recorded {
			stored, err := records.Of(r.Source, r.NATS).StoredBoundary(ctx, o)
			if kvrecord.UnlessDamaged(err) != nil {
				break // the session reports a server that is down
			}
			isOwn := own.Within(stored.Selection) && stored.Selection.Within(own)
			if isOwn || stored.Of == (outboxsql.Identity{}) {
				continue
			}
			if err := r.restoreSelection(ctx, o); err != nil && ctx.Err() == nil {
				r.Source.Log.Warn("cannot record which rows this instance selects; retrying", "table", o.Table.Name, "error", err)
			}
		}
	}
}

// restoreSelection updates a boundary as a start would. The connection and the snapshot of the start no longer exist.
func (r *Recorder) restoreSelection(ctx context.Context, o *source.Outbox) error {
	sql, err := r.Source.ConnectSQL(ctx, "unsent")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	t, err := o.Fitting(ctx, sql)
	if t == nil {
		return err
	}
	now := Recorder{Source: r.Source, NATS: r.NATS, SQL: sql}
	return now.update(ctx, o, t)
}
