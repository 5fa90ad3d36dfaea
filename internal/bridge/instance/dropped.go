package instance

import (
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ShowDropped reports the dropped outboxes, and ends that report for the others. The report lasts as long as the outbox is configured,
// because the table may have left the publication before it was dropped, and nothing can show that any more.
func (r *Resources) ShowDropped(dropped slot.Dropped) {
	for _, table := range r.Source.Slot.Tables {
		why := ""
		if dropped.Has(table) {
			why = "outbox " + table + " was dropped, so its rows cannot be compared with the stream; " +
				"once the slot has passed the drop and none of its rows is parked, remove it from outboxes, and restart the bridge"
		}
		r.Health.Degrade(health.Dropped(table), why)
	}
}
