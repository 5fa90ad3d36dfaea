package instance

import (
	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ShowDropped reports the outboxes that a catalog shows as dropped, and ends that report for the others. The report lasts as long as the
// outbox is configured, because the table may have left the publication before it was dropped, and nothing can show that any more.
// c may be nil. confirmed is the slot's position.
func (r *Resources) ShowDropped(c *slot.Catalog, confirmed decoder.LSN) {
	dropped := c.Dropped()
	for _, table := range r.Source.Slot.Tables {
		why := ""
		if dropped.Has(table) {
			why = "outbox " + table + " was dropped, so its rows cannot be compared with the stream; " + r.stepAfterDrop(confirmed >= dropped[table].Before)
		}
		r.Health.Degrade(health.ProblemDropped+" "+table, why)
	}
}

// stepAfterDrop returns the step for a dropped outbox. passed says whether the slot has passed its rows.
func (r *Resources) stepAfterDrop(passed bool) string {
	step := r.Source.AdviseOnDropped("it")
	if stats := r.Parked.Load(); stats != nil && stats.Rows > 0 {
		step = "retry or discard its parked rows, if it has any; then " + step
	}
	if !passed {
		return "the slot may still have rows of it, so wait until this message no longer says that; then " + step
	}
	return step
}

// ShowAbsentFeatures reports the outboxes whose table of features is gone or no longer published, and ends that report for the others.
func (r *Resources) ShowAbsentFeatures(c *slot.Catalog) {
	dropped := c.Dropped()
	for _, o := range r.Source.Outboxes {
		if o.Features == nil {
			continue
		}
		why := ""
		if !dropped.Has(o.Table.Name) { // that report suffices
			why = describeAbsent(o, c.Features[o.Features.Table])
		}
		r.Health.Degrade(health.ProblemFeatures+" "+o.Table.Name, why)
	}
}

func describeAbsent(o *source.Outbox, t slot.FeatureTable) string {
	const lookedUp = ", so geometries are looked up, and a move without a previous place sends no message to its old area; "
	table := "feature table " + o.Features.Table + " of outbox " + o.Table.Name
	switch {
	case t.Dropped:
		return table + " was dropped, so events are parked; restore the table, or discard them, remove the outbox from outboxes and restart the bridge"
	case t.Absent:
		return table + " does not exist, so events are parked; give it its name back, or correct feature.table and restart the bridge"
	case !t.Unlisted || o.FeatureTable == nil:
	case t.OID == 0:
		return table + " is no table any more" + lookedUp + "name the table itself in feature.table, or set geometry: lookup, and restart the bridge"
	default:
		return table + " is not in the features' publication" + lookedUp + "run the SQL of tidegate init --sql"
	}
	return ""
}
