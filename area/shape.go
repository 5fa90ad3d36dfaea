package area

import "math"

// shape holds the edges of a surface, a line or points, in degrees. If it crosses the antimeridian, its longitudes continue
// beyond 180.
type shape struct {
	edges  []edge
	filled bool // a position with an odd number of edges to its north lies inside
	bounds box
}

// edge is a straight line between two positions. A point is an edge of length zero.
type edge struct{ a, b position }

func (e edge) bounds() box {
	return box{min(e.a.lon, e.b.lon), min(e.a.lat, e.b.lat), max(e.a.lon, e.b.lon), max(e.a.lat, e.b.lat)}
}

// box is a range of longitudes and latitudes.
type box struct{ west, south, east, north float64 }

func (b box) turned(by float64) box {
	b.west, b.east = b.west+by, b.east+by
	return b
}

// with returns the smallest box around b and c.
func (b box) with(c box) box {
	return box{min(b.west, c.west), min(b.south, c.south), max(b.east, c.east), max(b.north, c.north)}
}

// relation describes how a box lies relative to an area.
type relation uint8

const (
	apart  relation = iota
	partly          // the box may contain positions inside and outside the area
	within
)

// line adds an edge, and widens the bounds.
func (s *shape) line(a, b position) {
	own := edge{a, b}.bounds()
	if len(s.edges) == 0 {
		s.bounds = own
	}
	s.bounds = s.bounds.with(own)
	s.edges = append(s.edges, edge{a, b})
}

// relate compares b with the shape.
func (s *shape) relate(b box) relation { return s.relateBy(b, s.scan) }

// relateBy compares b with the shape, at every shift by 360 degrees at which their longitudes overlap. If no edge touches b, all of it lies on one
// side, so one corner decides. The edges north of that corner are counted over all shifts together, because the rings of a surface may lie a
// full turn apart.
func (s *shape) relateBy(b box, scan func(box) (touches, odd bool)) relation {
	if b.south > s.bounds.north || b.north < s.bounds.south {
		return apart
	}
	inside := false
	for turn := math.Ceil((s.bounds.west - b.east) / 360); b.west+turn*360 <= s.bounds.east; turn++ {
		touches, odd := scan(b.turned(turn * 360))
		if touches {
			return partly
		}
		inside = inside != odd
	}
	if inside {
		return within
	}
	return apart
}

// scan reports whether an edge touches b. If none does, odd is whether a surface has an odd number of edges north of b's south-western corner.
func (s *shape) scan(b box) (touches, odd bool) {
	for _, e := range s.edges {
		if e.touches(b) {
			return true, false
		}
		if s.filled && e.above(position{b.west, b.south}) {
			odd = !odd
		}
	}
	return false, odd
}

// touches reports whether e and b have a position in common.
// They have if their bounds overlap, and the corners of b are not all on one side of e.
func (e edge) touches(b box) bool {
	if max(e.a.lon, e.b.lon) < b.west || min(e.a.lon, e.b.lon) > b.east || max(e.a.lat, e.b.lat) < b.south || min(e.a.lat, e.b.lat) > b.north {
		return false
	}
	left, right := 0, 0
	for _, corner := range [4]position{{b.west, b.south}, {b.east, b.south}, {b.east, b.north}, {b.west, b.north}} {
		switch side := e.side(corner); {
		case side > 0:
			left++
		case side < 0:
			right++
		}
	}
	return left < 4 && right < 4
}

// side is positive if p lies to the left of the line through e, and negative if it lies to the right.
func (e edge) side(p position) float64 {
	// The conversions forbid a fused multiply-add, with which the edge's own end would lie beside it.
	return float64((e.b.lon-e.a.lon)*(p.lat-e.a.lat)) - float64((e.b.lat-e.a.lat)*(p.lon-e.a.lon))
}

// above reports whether a line from p due north crosses e.
func (e edge) above(p position) bool {
	if e.a.lon > e.b.lon {
		e.a, e.b = e.b, e.a
	}
	return e.a.lon <= p.lon && p.lon < e.b.lon && e.side(p) < 0
}
