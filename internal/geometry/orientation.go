package geometry

import (
	"math"
	"slices"
)

// signedArea returns twice the planar area of a ring, positive if the ring runs counter-clockwise. It is computed relative to the
// first position, so small rings far from the origin keep their sign. doubt is more than the area can change when every position
// is rounded to 7 decimals.
func signedArea(ring []float64, stride int) (area, doubt float64) {
	x0, y0 := ring[0], ring[1]
	var ax, ay, length float64
	for i := stride; i < len(ring); i += stride {
		bx, by := ring[i]-x0, ring[i+1]-y0
		area += float64(ax*by) - float64(bx*ay)
		length += math.Abs(bx-ax) + math.Abs(by-ay)
		ax, ay = bx, by
	}
	return area, length * 2 / scale
}

// rounded decides how a ring is published, given its signedArea. Only the sign of published counts: it is area or, if that is 0, the
// area after rounding, in another unit. harmed reports whether the ring must not be rounded, because that would reverse or flatten it, or
// leave it with fewer than three distinct positions.
func rounded(ring []float64, stride int, area float64) (published float64, harmed bool) {
	short := slices.Clone(ring)
	for i, v := range short {
		short[i] = math.RoundToEven(v * scale)
	}
	left, _ := signedArea(short, stride)
	if area == 0 {
		return left, !threeDistinct(short, stride) && threeDistinct(ring, stride)
	}
	return area, left == 0 || left > 0 != (area > 0)
}

// threeDistinct reports whether a ring has at least three distinct positions.
func threeDistinct(ring []float64, stride int) bool {
	ax, ay := ring[0], ring[1]
	var bx, by float64
	two := false
	for i := stride; i < len(ring); i += stride {
		x, y := ring[i], ring[i+1]
		switch {
		case x == ax && y == ay, two && x == bx && y == by:
		case two:
			return true
		default:
			bx, by, two = x, y, true
		}
	}
	return false
}

// turnsLeftAtTop reports whether a ring runs counter-clockwise by the rule of GEOS: the direction of the turn at its highest
// point. For a ring that does not cross itself, this equals the sign of its area. For one that does, the two may differ, and only
// this rule yields the centroid that PostGIS computes.
func turnsLeftAtTop(ring []float64, stride int) bool {
	n := len(ring)/stride - 1 // without the closing position
	at := func(i int) (x, y float64) { return ring[i*stride], ring[i*stride+1] }

	top, topX, topY := 0, ring[0], ring[1] // the highest position at the end of a rising edge, the last of equals
	lowX, lowY := topX, topY               // start of that edge
	px, py := topX, topY
	for i := 1; i <= n; i++ {
		x, y := at(i)
		if y > py && y >= topY {
			top, topX, topY, lowX, lowY = i, x, y, px, py
		}
		px, py = x, y
	}
	if top == 0 {
		return false // flat
	}
	fall := (top + 1) % n // end of the edge that falls from the top
	for fall != top && ring[fall*stride+1] == topY {
		fall = (fall + 1) % n
	}
	fallX, fallY := at(fall)
	if endX, endY := at((fall + n - 1) % n); endX != topX || endY != topY {
		return endX < topX // the top is a horizontal edge, and its direction decides
	}
	return float64((topX-lowX)*(fallY-topY))-float64((topY-lowY)*(fallX-topX)) > 0
}
