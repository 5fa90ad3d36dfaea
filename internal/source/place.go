package source

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// SameCell reports whether two geometries of a feature have the same H3 cell. Unlike map tiles, the cell is computed at full precision, so
// it can differ although the GeoJSON does not. routingKey is the row's own, or nil.
func (o *Outbox) SameCell(routingKey []byte, a, b *geometry.Feature) bool {
	if !a.HasPoint || !b.HasPoint {
		return a.HasPoint == b.HasPoint
	}
	resolution := o.Config.H3Resolution
	if own, isCell := geometry.ParseCell(routingKey); isCell {
		resolution = geometry.Resolution(own)
	}
	cellA, _ := geometry.Cell(a.Lon, a.Lat, resolution)
	cellB, _ := geometry.Cell(b.Lon, b.Lat, resolution)
	return cellA == cellB
}

// RoutesByPlace reports whether the subjects can name a place. Only then does a feature that moves send a left message.
func (o *Outbox) RoutesByPlace() bool {
	namesPlace := func(c config.Outbox) bool {
		return strings.Contains(c.Subject, "{h3") || strings.Contains(c.Subject, "{routing_key")
	}
	if o.Changes != nil {
		return slices.ContainsFunc(o.Changes.Outboxes(), namesPlace)
	}
	return namesPlace(*o.Config)
}

// LeftNeedsWAL reports whether left messages can depend on the WAL, so that a row which is read from its table may send none.
func (o *Outbox) LeftNeedsWAL() bool { return o.FeatureTable != nil && o.RoutesByPlace() }
