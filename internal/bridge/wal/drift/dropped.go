package drift

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Recall names the catalog by which checks recognize a dropped outbox while they have no baseline, as in a replay. known may be nil.
// No session may use the monitor meanwhile.
func (m *Monitor) Recall(known *slot.Catalog) { m.recalled = known }

// known returns the last catalog that has the outboxes' OIDs, or nil.
func (m *Monitor) known() *slot.Catalog { return cmp.Or(m.baseline, m.recalled) }

// Baseline returns the last catalog that yielded every row, or nil. No session may use the monitor meanwhile.
func (m *Monitor) Baseline() *slot.Catalog { return m.baseline }

// Seen returns the catalog that the check has read. The caller must not change it.
func (c *Catalog) Seen() *slot.Catalog { return c.catalog }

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

// readDeparted sets what the catalogs of a session must remember of tables that are gone, because the slot still sends their earlier rows.
// confirmed is the slot's position, or 0.
func (m *Monitor) readDeparted(ctx context.Context, sql *pgx.Conn, confirmed decoder.LSN) (err error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if m.removed, err = m.recalled.FindRemoved(ctx, sql, m.source.Slot.Tables); err != nil {
		return err
	}
	maps.DeleteFunc(m.removed, func(table string, drop slot.Drop) bool {
		return confirmed >= drop.Before && m.MayHaveParked != nil && !m.MayHaveParked(ctx, table)
	})

	m.uncounted = nil
	var published source.PublishedTables
	if m.source.Slot.Features != "" {
		if published, err = m.source.PublishedTables(ctx, sql, ""); err != nil {
			return err
		}
	}
	for _, table := range m.source.Slot.FeatureTables {
		if counted, listed := published.Counted[table]; listed && !counted {
			m.uncounted = append(m.uncounted, table)
		}
	}
	if m.known() == nil {
		return nil
	}
	for table, was := range m.known().Features { // one that no publication has any more keeps its role
		_, listed := published.Counted[table]
		maySend := len(m.removed) > 0 || slices.Contains(m.source.Slot.FeatureTables, table)
		if was.Uncounted && !listed && maySend {
			m.uncounted = append(m.uncounted, table)
		}
	}
	return nil
}

// addDeparted adds the results of readDeparted to a catalog.
func (m *Monitor) addDeparted(now *slot.Catalog) {
	now.Removed = m.removed
	for _, name := range m.uncounted {
		t := now.Features[name]
		t.Uncounted = true
		now.Features[name] = t
	}
}
