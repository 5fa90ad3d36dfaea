package geometry

import (
	"math"
	"slices"
)

// surface returns a point on the geometry. It performs the same operations as GEOS in the same order, so the result equals
// ST_PointOnSurface bit for bit. For points it is the one nearest to the centroid; for lines, the inner vertex nearest to the
// centroid, or an end if there is no inner vertex; for polygons, the middle of the widest stretch of a horizontal scan line. cross
// is scratch memory, and is returned for the next call.
func (s *shape) surface(cross []float64) (x, y float64, scratch []float64) {
	kind := s.highest()
	if kind == typePolygon {
		return s.widest(cross)
	}
	ends := 0 // how many positions are skipped at each end of a line
	for i := range s.parts {
		if first, _ := s.part(i); kind == typeLineString && s.kind(i) == kind && len(s.line(first)) > 2*s.stride {
			ends = 1
		}
	}
	x, y = s.nearest(kind, ends*s.stride)
	return x, y, cross
}

// nearest returns the position nearest to the centroid among the parts of a kind, the first of equals. skip is the number of
// ordinates skipped at each end of a line.
func (s *shape) nearest(kind uint32, skip int) (x, y float64) {
	cx, cy := s.centroid()
	least := math.Inf(1)
	for i := range s.parts {
		if s.kind(i) != kind {
			continue
		}
		first, _ := s.part(i)
		line := s.line(first)
		for j := skip; j < len(line)-skip; j += s.stride {
			if d := distance(line[j], line[j+1], cx, cy); d < least {
				least, x, y = d, line[j], line[j+1]
			}
		}
	}
	return x, y
}

// widest returns the middle of the widest interior stretch among the scan lines of all polygons, the first of equals.
func (s *shape) widest(cross []float64) (x, y float64, scratch []float64) {
	widest := -1.0
	for i := range s.parts {
		if s.kind(i) != typePolygon {
			continue
		}
		first, end := s.part(i)
		scanY := s.scanLine(first, end)
		cross = cross[:0]
		for l := first; l < end; l++ {
			cross = appendCrossings(cross, s.line(l), s.stride, scanY)
		}
		slices.Sort(cross)
		shell := s.line(first)
		px, py, width := shell[0], shell[1], 0.0 // a polygon without area has no stretch
		for c := 0; c+1 < len(cross); c += 2 {
			if w := cross[c+1] - cross[c]; w > width {
				px, py, width = (cross[c]+cross[c+1])/2, scanY, w
			}
		}
		if width > widest {
			x, y, widest = px, py, width
		}
	}
	return x, y, cross
}

// scanLine returns the latitude halfway between the vertices nearest to the polygon's middle, at or below it and above it. No
// vertex lies on the scan line unless the polygon is flat.
func (s *shape) scanLine(first, end int) float64 {
	low, high := extremes(s.line(first)[1:], s.stride)
	middle := (low + high) / 2
	for l := first; l < end; l++ {
		ring := s.line(l)
		for i := 1; i < len(ring); i += s.stride {
			switch y := ring[i]; { // min and max of floats are slow
			case y <= middle && y > low:
				low = y
			case y > middle && y < high:
				high = y
			}
		}
	}
	return (high + low) / 2
}

// appendCrossings appends the longitudes at which the edges of a ring cross the latitude y.
func appendCrossings(cross, ring []float64, stride int, y float64) []float64 {
	for i := stride; i < len(ring); i += stride {
		ay, by := ring[i-stride+1], ring[i+1]
		if ay > y && by > y || ay < y && by < y || ay == by {
			continue
		}
		switch ax, bx := ring[i-stride], ring[i]; {
		case ay == y && by < y, by == y && ay < y: // a vertex on the line belongs to the edge above it
		case ax == bx:
			cross = append(cross, ax)
		default:
			cross = append(cross, ax+(y-ay)/((by-ay)/(bx-ax)))
		}
	}
	return cross
}
