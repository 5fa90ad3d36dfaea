package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// MarksWithoutMessages is why a polling source takes an empty NATS for one that has lost its data.
const MarksWithoutMessages = "rows are marked as published, but NATS has no record or message of this source"

// FindWiped is for a polling source that NATS has no record of. Only tidegate marks the rows of a table that tidegate migrate has created. So if
// such a table has marks, and its stream is empty, NATS has lost its data: wiped names these streams. takeovers holds the other outboxes whose
// streams are empty. Their marks are those of another relay.
func (r Records) FindWiped(ctx context.Context) (wiped []string, takeovers []*Outbox, err error) {
	sql, err := slot.ConnectSQL(ctx, r.source.Slot, "takeover")
	if err != nil {
		return nil, nil, err
	}
	defer CloseSQL(ctx, sql)
	for _, o := range r.source.Kept() {
		t, err := o.Fitting(ctx, sql)
		if err != nil {
			return nil, nil, err
		}
		if t == nil || !t.Has(t.MarkColumn()) {
			continue
		}
		own, err := outboxsql.MadeByMigrate(ctx, sql, t.Name)
		var marked, readable bool
		if err == nil && own { // otherwise the poller reports the missing privilege
			readable, err = t.MayRead(ctx, sql)
		}
		if err == nil && readable { // before the stream is read, because another instance marks rows only after it has stored them
			err = sql.QueryRow(ctx, "SELECT EXISTS (SELECT"+t.From()+" WHERE "+t.Done()+")").Scan(&marked)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("look for marked rows of %s: %w", o.Table.Name, err)
		}
		switch empty, err := r.isEmpty(ctx, o.StreamName); {
		case err != nil:
			return nil, nil, errorpolicy.FromNATS(err)
		case !empty:
		case !own:
			takeovers = append(takeovers, o)
		case marked:
			wiped = append(wiped, o.StreamName)
		}
	}
	return wiped, takeovers, nil
}

// isEmpty reports whether a stream is missing, or has neither an event of the source nor removed any message.
func (r Records) isEmpty(ctx context.Context, name string) (bool, error) {
	subjects := r.source.Subjects(name)
	st, err := r.conn.OpenStream(ctx, name, subjects)
	if errorpolicy.IsLost(err) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	state, err := st.Info(ctx)
	if err != nil || state.First > 1 {
		return false, err
	}
	last, err := r.conn.LastEvent(ctx, name, subjects, r.source.Config.Source.Name)
	return last == nil, err
}

// OpenWipedGap opens a gap for all rows of some streams.
func (r Records) OpenWipedGap(ctx context.Context, streams []string) error {
	gap := &missing.Gap{Why: MarksWithoutMessages, Losses: map[string]missing.Loss{}}
	for _, name := range streams {
		gap.Losses[name] = missing.Loss{Whole: true}
	}
	sql, err := slot.ConnectSQL(ctx, r.source.Slot, "takeover")
	if err != nil {
		return err
	}
	defer CloseSQL(ctx, sql)
	if err := gap.End(ctx, sql); err != nil {
		return err
	}
	if err := r.RecordGap(ctx, gap); !errors.Is(err, publish.ErrChanged) { // by another instance, for the same reason
		return err
	}
	return nil
}
