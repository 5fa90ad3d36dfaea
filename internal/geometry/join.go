package geometry

import (
	"cmp"
	"slices"
)

// end identifies one end of a stretch. All ends lie on the antimeridian.
type end struct {
	stretch int
	last    int // 0 for the first position, 1 for the last
}

// join connects the stretches of a polygon's rings into closed rings. On each side of the antimeridian, the polygon's interior
// lies between the first and second end counted from the south, between the third and fourth, and so on; these pairs are joined.
// This works for rings of any direction, and always yields closed rings. Collapsed rings are omitted, unless there is no other.
func join(stretches [][]float64, stride int) (rings [][]float64) {
	if len(stretches) == 0 {
		return nil
	}
	mates := pair(stretches, stride)
	used := make([]bool, len(stretches))
	for first, stretch := range stretches {
		if used[first] {
			continue
		}
		var ring []float64
		at := end{stretch: first}
		for !used[at.stretch] {
			used[at.stretch] = true
			ring = appendPositions(ring, stretches[at.stretch], stride, at.last == 1)
			at = mates[at.stretch][1-at.last]
		}
		// The ring starts at the last position before the first cut.
		rings = append(rings, closeAt(ring, max(0, len(stretch)-2*stride), stride))
	}
	collapsed := rings[0]
	rings = slices.DeleteFunc(rings, func(ring []float64) bool { return len(ring) < 4*stride })
	if len(rings) == 0 {
		for len(collapsed) < 4*stride {
			collapsed = append(collapsed, collapsed[:stride]...)
		}
		rings = append(rings, collapsed)
	}
	return rings
}

// pair returns, for both ends of each stretch, the end that it is joined to.
func pair(stretches [][]float64, stride int) (mates [][2]end) {
	mates = make([][2]end, len(stretches))
	var sides [2][]end // west and east
	position := func(e end) []float64 {
		return stretches[e.stretch][e.last*(len(stretches[e.stretch])-stride):]
	}
	for i := range stretches {
		for _, e := range [2]end{{i, 0}, {i, 1}} {
			side := 0
			if position(e)[0] > 0 {
				side = 1
			}
			sides[side] = append(sides[side], e)
		}
	}
	for _, ends := range sides {
		slices.SortStableFunc(ends, func(a, b end) int { return cmp.Compare(position(a)[1], position(b)[1]) })
		for i := 0; i+1 < len(ends); i += 2 {
			a, b := ends[i], ends[i+1]
			mates[a.stretch][a.last], mates[b.stretch][b.last] = b, a
		}
	}
	return mates
}

// appendPositions appends a stretch, reversed if turned is set. Repeated positions are skipped.
func appendPositions(ring, stretch []float64, stride int, turned bool) []float64 {
	for i := 0; i < len(stretch); i += stride {
		p := stretch[i : i+stride]
		if turned {
			p = stretch[len(stretch)-stride-i : len(stretch)-i]
		}
		if n := len(ring) - stride; n < 0 || !slices.Equal(ring[n:], p) {
			ring = append(ring, p...)
		}
	}
	return ring
}

// closeAt returns the ring closed, starting at the ordinate with index start.
func closeAt(ring []float64, start, stride int) []float64 {
	if len(ring) > stride && slices.Equal(ring[:stride], ring[len(ring)-stride:]) {
		ring = ring[:len(ring)-stride]
	}
	if start >= len(ring) {
		start = 0
	}
	return slices.Concat(ring[start:], ring[:start], ring[start:start+stride])
}

// pole returns a stretch along the pole that is nearer to the ring: in degrees a pole is a line.
func pole(ring []float64, stride int) []float64 {
	_, south, _, north := extent(ring, stride)
	lat := 90.0
	if south+north < 0 {
		lat = -90
	}
	west, east := [3]float64{-180, lat}, [3]float64{180, lat}
	if stride > 2 {
		west[2], east[2] = ring[2], ring[2]
	}
	return slices.Concat(west[:stride], east[:stride])
}
