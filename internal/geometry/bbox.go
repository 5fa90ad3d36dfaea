package geometry

import (
	"cmp"
	"slices"
)

// narrowest returns the western and eastern longitude of a box around all parts. west and east are those of the box that does not
// cross the antimeridian. RFC 7946 section 5.2 lets a box cross it: west is then greater than east. That box is used if the parts
// meet at the antimeridian, or if it is less than 180 degrees wide. Otherwise Fiji would be as wide as the world.
func (s *shape) narrowest(west, east float64) (from, to float64) {
	type span struct{ west, east float64 }
	spans := make([]span, len(s.parts))
	for i := range s.parts {
		spans[i].west, _, spans[i].east, _ = extent(s.partCoords(i), s.stride)
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.west, b.west) })
	outside := west + 360 - east // the gap that the box without a crossing leaves open
	gap, reached := outside, spans[0].east
	from, to = west, east
	for _, next := range spans[1:] {
		if next.west-reached > gap {
			gap, from, to = next.west-reached, next.west, reached
		}
		reached = max(reached, next.east)
	}
	if outside > 0 && gap <= 180 {
		return west, east
	}
	return from, to
}
