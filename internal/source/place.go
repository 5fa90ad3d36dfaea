package source

import "github.com/tidegate-cdc/tidegate/geometry"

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
