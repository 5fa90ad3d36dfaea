package router

import (
	"math"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// The event of a table's change is defined by package internal/tables/changes. Its payload holds members of the body, and is NULL in a marker.
const (
	previousProperties = "previous_properties"
	previousGeometry   = "previous_geometry"
	unknownGeometry    = "?"
)

// allToken stands for every value of a token. AppendToken never writes it.
const allToken = "$all"

// everywhere is the cell of a message that the followers of every area need.
const everywhere = math.MaxUint64

// locateChange is locate for a change of a table. A removal goes to where the row was, or everywhere if that is unknown. Other changes
// never take the previous place, so a row that loses its geometry leaves it. A marker goes everywhere. locate has emptied r.key and r.cell.
func (r *Route) locateChange(ev *event.Event, g *geometry.Feature) {
	r.marker = ev.PayloadNull
	r.locateNow(ev, g)
	r.locateBefore(ev, g)
	if string(ev.Column(previousGeometry)) == unknownGeometry {
		r.before.cell = everywhere
	}
	if r.marker {
		r.cell = everywhere
	} else if string(ev.EventType) == "removed" {
		r.key = append(r.key, r.before.key...)
		r.cell = r.before.cell
	}
}

// coversAll reports whether the current message stands for every value of a token.
func (r *Route) coversAll(t token) bool {
	if r.cell == everywhere && r.namesPlace(t) {
		return true
	}
	return r.marker && t.namesRow()
}

// namesPlace reports whether the token's value depends on where a row is. The routing key of an outbox is the application's, and may be a tenant.
func (r *Route) namesPlace(t token) bool {
	return t == h3Cells || t == routingKey && r.config.Table.Changes
}

// namesRow reports whether the token's value depends on a row's key.
func (t token) namesRow() bool { return t == aggregateID || t == partition || t == keyColumn }

// appendAll appends allToken for each token of the subject that t expands to.
func (r *Route) appendAll(dst []byte, t token) []byte {
	for n := 0; t == h3Cells && n < r.config.H3Resolution; n++ {
		dst = append(dst, allToken+"."...)
	}
	return append(dst, allToken...)
}

// appendChange appends the body of a marker, or of a change without a geometry.
func (r *Route) appendChange(dst []byte, ev *event.Event) []byte {
	dst = appendString(append(dst, `{"action":`...), ev.EventType)
	return append(r.appendValues(dst, ev, nil), '}')
}
