package instance

import (
	"log/slog"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// Computing a cell is a call into C. So the first cellsAtStart rows are compared, and then one in cellInterval.
const (
	cellsAtStart = 1000
	cellInterval = 61 // a prime, so that it does not follow a pattern in the rows
)

// cellCheck logs once if the application chooses other H3 cells than the bridge. The message "left" then goes to a cell that never had the
// feature, unless the application also writes the previous cell.
type cellCheck struct {
	rows uint64
	done bool
}

func (c *cellCheck) observe(log *slog.Logger, row *inflight.Row, f *geometry.Feature) {
	if c.done || row.Parked || row.Event.RoutingKey == nil {
		return
	}
	sameVersion := f.Status == geometry.StatusOK && f.Version != nil && row.Event.Version != nil
	if !sameVersion || !f.HasPoint {
		return
	}
	c.rows++
	if c.rows > cellsAtStart && c.rows%cellInterval != 0 {
		return
	}

	own, isCell := geometry.ParseCell(row.Event.RoutingKey)
	if !isCell {
		return
	}
	computed, ok := geometry.Cell(f.Lon, f.Lat, geometry.Resolution(own))
	if !ok || uint64(computed) == own {
		return
	}

	c.done = true
	if hasPreviousKeyColumn(&row.Event) {
		return
	}
	hint := "let the application write the earlier cell to a column previous_routing_key"
	if row.Outbox.Features.Point != geometry.Centroid {
		hint += "; or, if it uses ST_Centroid, set h3_point: centroid for this outbox"
	}
	log.Warn("routing_key differs from the cell that the bridge computes; the old area of a moved or deleted feature may not be told",
		"table", row.Outbox.Table.Name, "id", row.Event.ShortID(), "hint", hint)
}

// hasPreviousKeyColumn reports whether an event was read with previous_routing_key. A parked row can have that column although its outbox
// does not.
func hasPreviousKeyColumn(ev *event.Event) bool {
	read := *ev
	read.PreviousKey = nil // Row adds the column for a key that the bridge has computed
	columns, _ := read.Row()
	binding, err := ev.Table.BindColumns(columns)
	return err == nil && binding.Field("previous_routing_key").Column != ""
}
