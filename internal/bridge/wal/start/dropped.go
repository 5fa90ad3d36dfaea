package start

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// publishedBefore returns the catalog by which a start recognizes dropped outboxes. It is nil at a first start, which needs every outbox.
func publishedBefore(mode pipeline.StartMode, cp *publish.Checkpoint) *slot.Catalog {
	if isFirst(mode) {
		return nil
	}
	known, _ := history.CatalogOf(cp) // without it, a missing outbox is refused
	return known
}

// mayHaveParked reports whether a table has unresolved parked rows, or NATS does not say.
func (s *Starter) mayHaveParked(ctx context.Context, table string) bool {
	rows, err := parking.List(ctx, s.res.Conn, s.sourceName())
	return err != nil || slices.ContainsFunc(rows, func(r *parking.Row) bool { return r.Table == table && r.State.Unresolved() })
}

// showDeparted reports the tables that are gone when a session begins.
func (s *Starter) showDeparted(o *pipeline.Options) {
	if o.Catalog == nil {
		return
	}
	s.res.ShowAbsentFeatures(o.Catalog)
	s.res.ShowDropped(o.Catalog, o.BeginsAt())
}
