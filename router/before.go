package router

import (
	"bytes"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// place is where a feature was: its routing key, empty if unknown, and its H3 cell, 0 if unknown.
type place struct {
	key  []byte
	cell uint64
}

// isAddressable reports whether enough is known of the place to make its subject. usesH3 is set if the subject has the token {h3}.
func (p *place) isAddressable(usesH3 bool) bool {
	if len(p.key) == 0 {
		return p.cell == everywhere
	}
	return !usesH3 || p.cell != 0
}

// locateBefore determines where the feature was. As in locateNow, the row's key takes precedence, and the geometry's
// point provides what is missing.
func (r *Route) locateBefore(ev *event.Event, g *geometry.Feature) {
	b := &r.before
	b.key = append(b.key[:0], ev.PreviousKey...)
	b.cell, _ = geometry.ParseCell(ev.PreviousKey)
	if b.cell != 0 || g == nil || g.Previous == nil {
		return
	}
	b.cell = r.cellBefore(ev, g)
	if len(b.key) == 0 && b.cell != 0 {
		b.key = geometry.AppendCell(b.key, b.cell)
	}
}

// cellBefore returns the H3 cell of the previous geometry. If the row's key is a cell, the result has the same
// resolution. The application may have computed that key from another point than the bridge does. So if the bridge's
// own cell is unchanged, the feature has not moved, and the row's key is returned. So it is for a deleted feature. The result is 0 if the
// previous geometry has no point. g.Previous must not be nil.
func (r *Route) cellBefore(ev *event.Event, g *geometry.Feature) uint64 {
	own, isCell := geometry.ParseCell(ev.RoutingKey)
	if !isCell {
		return cellOf(g.Previous, r.config.H3Resolution)
	}
	resolution := geometry.Resolution(own)
	before := cellOf(g.Previous, resolution)
	// A feature that is missing, but whose previous geometry is known, was deleted by the event's own transaction.
	deleted := g.Status == geometry.StatusMissing && g.Previous.Status != ""
	if before != 0 && (deleted || before == cellOf(g, resolution)) {
		return own
	}
	return before
}

func cellOf(g *geometry.Feature, resolution int) uint64 {
	if !g.HasPoint {
		return 0
	}
	cell, _ := geometry.Cell(g.Lon, g.Lat, resolution)
	return uint64(cell)
}

// keepsKey reports whether the routing key counts as unchanged: the row has a key that is no H3 cell, and no previous key.
func keepsKey(ev *event.Event) bool {
	_, isCell := geometry.ParseCell(ev.RoutingKey)
	return len(ev.PreviousKey) == 0 && len(ev.RoutingKey) > 0 && !isCell
}

// PreviousKey returns the previous routing key to store with a row that is parked. ev is the row's event, and the last one that
// was routed. When the row is routed again, its previous geometry is no longer known, and the key takes its place. If the row has
// a previous key of its own, or if no key can replace the geometry, the row's own key is returned, which may be nil.
func (r *Route) PreviousKey(ev *event.Event) []byte {
	if len(r.before.key) == 0 || keepsKey(ev) {
		return ev.PreviousKey
	}
	return bytes.Clone(r.before.key)
}
