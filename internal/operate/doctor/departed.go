package doctor

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/slot"
)

// readDropped finds the outboxes that were published and then dropped, and leaves them out of f.slot, as run does. If that cannot be read,
// they count as missing tables.
func (f *Facts) readDropped() {
	if f.sqlErr != nil || f.nats == nil || !f.lacksTable() {
		return
	}
	ctx, cancel := f.whileAnswered()
	defer cancel()
	dropped, err := records.Of(f.source, f.nats).FindDropped(ctx, f.sql)
	if err != nil {
		return
	}
	f.source.LeaveOut(dropped)
	if f.polls() {
		return
	}

	known, _ := history.CatalogOf(f.checkpoint) // another check reports a damaged one
	if f.catalog, err = f.source.ReadCatalog(ctx, f.sql, known); err != nil {
		return
	}
	f.slot.Tables = f.source.Remaining()
	f.slot.FeatureTables = slices.DeleteFunc(slices.Clone(f.slot.FeatureTables), func(table string) bool { return f.catalog.Features[table].Absent })
	f.readYield(ctx)
}

// lacksTable reports whether a table of the configuration does not exist.
func (f *Facts) lacksTable() bool {
	for _, t := range f.tables {
		if len(t.columns) == 0 {
			return true
		}
	}
	return false
}

// droppedOutbox returns the finding for an outbox that was published and then dropped. Its entry must stay while it is needed to publish rows.
func (f *Facts) droppedOutbox(ctx context.Context, table string) Finding {
	var fix []Step
	if f.mayHoldRows(f.catalog.Dropped()[table]) {
		fix = append(fix, step(Do, "let the bridge publish the rows that the slot may still have of it, until this step is no longer shown"))
	}

	parked, err := parking.List(ctx, f.nats, f.config.Source.Name)
	if err != nil {
		return couldNotCheck("whether the dropped table has parked rows", err)
	}
	if slices.ContainsFunc(parked, func(r *parking.Row) bool { return r.Table == table && r.State.Unresolved() }) {
		fix = append(fix, step(Do, "retry or discard its parked rows, which tidegate parked list shows"))
	}

	fix = append(fix, step(Do, "%s", f.source.AdviseOnDropped("it")))
	finding := found(Fail, "it was dropped, and is still configured", fix...)
	if f.polls() {
		finding.Seen = "it was dropped or renamed, and is still configured"
		finding.Fix = append(fix, step(Do, "or, if it was renamed, give it its name back"))
	}
	finding.Why = "its rows cannot be compared with the stream any more"
	return finding
}

// mayHoldRows reports whether the slot may still have rows of a dropped table.
func (f *Facts) mayHoldRows(drop slot.Drop) bool {
	return !f.polls() && f.server != nil && f.usableSlot() && f.server.Slot.Confirmed < drop.Before
}
