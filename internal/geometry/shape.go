package geometry

import "fmt"

// shape is a decoded geometry. It consists of parts, which consist of lines, which consist of positions. A point is a part with
// one line of one position. A polygon is a part whose lines are its rings, the exterior first. Empty parts and lines are omitted.
// Collections and surfaces are flattened into their simple parts.
type shape struct {
	typ    uint32 // the published type: simple, multi, or a collection of parts of several kinds
	srid   uint32
	stride int       // ordinates per position: 2, or 3 with Z
	coords []float64 // stride ordinates for each position
	lines  []int     // the end of each line, as an index into coords
	parts  []int     // the end of each part, as an index into lines
	kinds  []uint32  // the simple type of each part; only read for collections
}

func (s *shape) endLine() { s.lines = append(s.lines, len(s.coords)) }

func (s *shape) endPart() {
	if n := len(s.lines); n > 0 && (len(s.parts) == 0 || s.parts[len(s.parts)-1] < n) {
		s.parts = append(s.parts, n)
	}
}

// kindsAre sets the simple type of the parts that were added last.
func (s *shape) kindsAre(kind uint32) {
	for len(s.kinds) < len(s.parts) {
		s.kinds = append(s.kinds, kind)
	}
}

// trim releases buffers that are larger than keepBytes.
func (s *shape) trim() {
	if cap(s.coords)*8 > keepBytes {
		s.coords = nil
	}
	if cap(s.lines)*8 > keepBytes {
		s.lines, s.parts, s.kinds = nil, nil, nil
	}
}

// decode reads EWKB into s. It returns StatusEmpty, StatusUnsupported (a curve), or StatusOK if there is something to encode. With an
// error, the status means nothing.
func (s *shape) decode(ewkb []byte) (Status, error) {
	c := cursor{data: ewkb}
	h := c.header()
	*s = shape{srid: h.srid, stride: 2, coords: s.coords[:0], lines: s.lines[:0], parts: s.parts[:0], kinds: s.kinds[:0]}
	if h.hasZ {
		s.stride = 3
	}
	known := false
	switch {
	case c.err != nil:
		return "", c.err
	case h.typ == 0 || h.typ > typeTriangle:
		return "", fmt.Errorf("%w: unknown type %d", ErrMalformed, h.typ)
	case h.typ == typeCollection:
		known = c.collection(s, h)
		s.typ = s.together()
	default:
		known = c.body(s, h)
		s.typ = published(h.typ)
	}
	switch {
	case !known:
		return curve(&c, h)
	case c.err == nil && len(c.data) > 0:
		c.fail("trailing bytes")
	case c.err == nil && len(s.parts) == 0:
		return StatusEmpty, nil
	}
	return StatusOK, c.err
}

// curve returns the status of a geometry that was not read. The body of a curve starts with its number of positions or members.
func curve(c *cursor, h header) (Status, error) {
	if h.typ != typeCollection && c.uint32() == 0 && c.err == nil {
		return StatusEmpty, nil
	}
	return StatusUnsupported, c.err
}

// published returns the GeoJSON type for a PostGIS type.
func published(typ uint32) uint32 {
	switch typ {
	case typePolyhedralSurface, typeTIN:
		return typeMultiPolygon
	case typeTriangle:
		return typePolygon
	default:
		return typ
	}
}

// flat returns the simple type of the parts of a geometry other than a collection.
func flat(typ uint32) uint32 {
	typ = published(typ)
	if typ >= typeMultiPoint {
		return typ - multiOf
	}
	return typ
}

// together returns the published type of a collection. RFC 7946 section 3.1.8 asks for a multi geometry if one can hold all parts.
func (s *shape) together() uint32 {
	for _, kind := range s.kinds {
		if kind != s.kinds[0] {
			return typeCollection
		}
	}
	if len(s.kinds) == 0 {
		return typeCollection
	}
	return s.kinds[0] + multiOf
}

// kind returns the simple type of part i.
func (s *shape) kind(i int) uint32 {
	if s.typ == typeCollection {
		return s.kinds[i]
	}
	return flat(s.typ)
}

// highest returns the simple type with the highest dimension among the parts.
func (s *shape) highest() uint32 {
	if s.typ != typeCollection {
		return flat(s.typ)
	}
	kind := s.kinds[0]
	for _, k := range s.kinds {
		kind = max(kind, k)
	}
	return kind
}

// wellFormed reports whether every line has the number of positions that RFC 7946 requires, and every ring is closed.
func (s *shape) wellFormed() bool {
	least := [...]int{typePoint: 1, typeLineString: 2, typePolygon: 4}
	for i := range s.parts {
		kind := s.kind(i)
		for l, end := s.part(i); l < end; l++ {
			line := s.line(l)
			if len(line) < least[kind]*s.stride || kind == typePolygon && !closed(line, s.stride) {
				return false
			}
		}
	}
	return true
}

// closed reports whether a line ends where it begins.
func closed(line []float64, stride int) bool {
	last := line[len(line)-stride:]
	return line[0] == last[0] && line[1] == last[1]
}

// line returns the ordinates of line i.
func (s *shape) line(i int) []float64 {
	start := 0
	if i > 0 {
		start = s.lines[i-1]
	}
	return s.coords[start:s.lines[i]]
}

// part returns the first line of part i, and the line after its last.
func (s *shape) part(i int) (first, end int) {
	if i > 0 {
		first = s.parts[i-1]
	}
	return first, s.parts[i]
}

// partCoords returns the ordinates of part i.
func (s *shape) partCoords(i int) []float64 {
	first, end := s.part(i)
	start := 0
	if first > 0 {
		start = s.lines[first-1]
	}
	return s.coords[start:s.lines[end-1]]
}
