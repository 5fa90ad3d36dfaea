//go:build cgo

package geometry

import (
	"math"
	"strconv"

	"github.com/uber/h3-go/v4"
)

// Cell returns the H3 cell of a position in degrees. It reports false if the position is not on Earth, for which the H3 library
// would return an arbitrary cell, or if res is not in 0 to MaxResolution. Longitudes up to one turn beyond 180 are accepted.
func Cell(lon, lat float64, res int) (h3.Cell, bool) {
	if !(math.Abs(lon) <= maxLon && math.Abs(lat) <= 90) || res < 0 || res > MaxResolution {
		return 0, false
	}
	c, err := h3.LatLngToCell(h3.LatLng{Lat: lat, Lng: lon}, res)
	if err != nil {
		return 0, false
	}
	return c, c.IsValid()
}

// ParseCell parses an H3 cell of any resolution from its usual form, 15 or 16 hexadecimal digits. It reports false for anything
// else, including H3 indexes that are not cells.
func ParseCell(s []byte) (uint64, bool) {
	if len(s) != 15 && len(s) != 16 {
		return 0, false
	}
	n, err := strconv.ParseUint(string(s), 16, 64)
	if err != nil || !h3.Cell(n).IsValid() {
		return 0, false
	}
	return n, true
}
