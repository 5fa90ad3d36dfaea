package drift

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/slot"
)

// Recall names the catalog by which checks recognize a dropped outbox while they have no baseline, as in a replay. known may be nil.
// No session may use the monitor meanwhile.
func (m *Monitor) Recall(known *slot.Catalog) { m.recalled = known }

// known returns the last catalog that has the outboxes' OIDs, or nil.
func (m *Monitor) known() *slot.Catalog { return cmp.Or(m.baseline, m.recalled) }

// Baseline returns the last catalog that yielded every row, or nil. No session may use the monitor meanwhile.
func (m *Monitor) Baseline() *slot.Catalog { return m.baseline }

// Dropped returns the outboxes that the check has found dropped.
func (c *Catalog) Dropped() slot.Dropped { return c.catalog.Dropped() }

// warnDropped logs each dropped outbox once.
func (m *Monitor) warnDropped(now *slot.Catalog) {
	for table := range now.Dropped() {
		if key := [2]string{table}; !m.warned[key] {
			m.warned[key] = true
			m.source.Log.Warn("an outbox was dropped; the rows that the slot has are still published, but cannot be compared", "table", table,
				"hint", "tidegate status shows the step")
		}
	}
}

// readUncounted sets m.uncounted. A table that no publication has any more keeps its former role, because the slot still sends its earlier rows.
func (m *Monitor) readUncounted(ctx context.Context, sql *pgx.Conn) error {
	if m.source.Slot.Features == "" {
		return nil
	}
	published, err := m.source.PublishedTables(ctx, sql, "")
	if err != nil {
		return err
	}

	known := m.known()
	m.uncounted = slices.DeleteFunc(slices.Clone(m.source.Slot.FeatureTables), func(table string) bool {
		if counted, listed := published.Counted[table]; listed {
			return counted
		}
		return known == nil || !slices.Contains(known.Uncounted, table)
	})
	return nil
}
