//go:build cgo

package outbox

import "github.com/tidegate-cdc/tidegate/internal/geometry"

// cell returns the H3 cell of a position in degrees, or "" if it is not on Earth.
func cell(lon, lat float64, resolution int) string {
	c, ok := geometry.Cell(lon, lat, resolution)
	if !ok {
		return ""
	}
	return c.String()
}
