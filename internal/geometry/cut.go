package geometry

// cut replaces s by the same shape, cut at the antimeridian as RFC 7946 section 3.1.9 requires. Few shapes need it. It allocates a
// small multiple of the shape's memory.
func (s *shape) cut() {
	old := *s
	s.coords, s.lines, s.parts, s.kinds = nil, nil, nil, nil
	for i := range old.parts {
		rings := make([][]float64, 0, 1)
		for l, end := old.part(i); l < end; l++ {
			rings = append(rings, old.line(l))
		}
		kind := old.kind(i)
		west, _, east, _ := extent(old.partCoords(i), old.stride)
		switch {
		case west >= -180 && east <= 180 && !old.crosses(i):
			s.add(rings...)
		case kind == typePolygon:
			s.addCut(rings)
		default:
			stretches, _ := cutLine(rings[0], s.stride, false)
			for _, line := range stretches {
				s.add(line)
			}
		}
		s.kindsAre(kind)
	}
	if s.typ < typeMultiPoint && len(s.parts) > 1 {
		s.typ += multiOf
	}
}

// add appends lines as one part.
func (s *shape) add(lines ...[]float64) {
	for _, line := range lines {
		s.coords = append(s.coords, line...)
		s.endLine()
	}
	s.endPart()
}

// addCut adds the polygons into which a polygon is cut: one for each piece of its exterior, with the holes that lie in it.
func (s *shape) addCut(rings [][]float64) {
	// whole holds the rings that need no cut, stretches the pieces of the others, and polar the rings that go around a pole.
	var whole, stretches, polar [][]float64
	cut := false // whether the exterior was cut
	for i, ring := range rings {
		ring = alongPole(ring, s.stride)
		pieces, around := cutLine(ring, s.stride, true)
		if around%2 != 0 {
			polar = append(polar, ring)
		}
		if around == 0 && len(pieces) == 1 && len(pieces[0]) == len(ring) {
			whole = append(whole, pieces[0])
		} else {
			stretches = append(stretches, pieces...)
			cut = cut || i == 0
		}
	}

	if len(polar)%2 != 0 { // the ring encloses a pole, and no other ring bounds the polygon or hole there
		stretches = append(stretches, pole(polar[0], s.stride))
	}
	joined := join(stretches, s.stride)
	if !cut {
		s.add(append(whole, joined...)...)
		return
	}

	pieces := make([]piece, len(joined))
	for i, ring := range joined {
		pieces[i].rings = [][]float64{ring}
		pieces[i].west, pieces[i].south, pieces[i].east, pieces[i].north = extent(ring, s.stride)
	}
	for _, hole := range whole {
		p := pieceContaining(pieces, hole, s.stride)
		p.rings = append(p.rings, hole)
	}
	for _, p := range pieces {
		s.add(p.rings...)
	}
}

// piece is one of the polygons into which a polygon was cut.
type piece struct {
	rings                    [][]float64
	west, south, east, north float64
}

// pieceContaining returns the piece that contains a hole. It tests the middle of an edge of the hole: a hole may touch the exterior, but
// hardly there. Rings are only compared if the bounding boxes of several pieces match, because an ocean has many islands.
func pieceContaining(pieces []piece, hole []float64, stride int) *piece {
	x, y := (hole[0]+hole[stride])/2, (hole[1]+hole[stride+1])/2
	var near []*piece
	for i := range pieces {
		if p := &pieces[i]; x >= p.west && x <= p.east && y >= p.south && y <= p.north {
			near = append(near, p)
		}
	}
	for _, p := range near {
		if len(near) == 1 || surrounds(p.rings[0], x, y, stride) {
			return p
		}
	}
	return &pieces[0] // the polygon is not valid
}

// surrounds reports whether a position lies inside a ring.
func surrounds(ring []float64, x, y float64, stride int) bool {
	inside := false
	for _, at := range appendCrossings(nil, ring, stride, y) {
		inside = inside != (at < x)
	}
	return inside
}
