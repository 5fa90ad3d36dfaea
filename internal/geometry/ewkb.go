package geometry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
)

// ErrMalformed is wrapped by every error about bytes that are not valid PostGIS EWKB.
var ErrMalformed = errors.New("malformed EWKB")

// These flags are stored in the upper bits of a geometry's type.
const (
	flagZ    = 0x80000000
	flagM    = 0x40000000
	flagSRID = 0x20000000
)

// These are the types that PostGIS writes. Those between typeCollection and typePolyhedralSurface are curves.
const (
	typePoint             = 1
	typeLineString        = 2
	typePolygon           = 3
	typeMultiPoint        = 4
	typeMultiLineString   = 5
	typeMultiPolygon      = 6
	typeCollection        = 7
	typePolyhedralSurface = 15
	typeTIN               = 16
	typeTriangle          = 17
)

// multiOf is the difference between a simple type and its multi type.
const multiOf = typeMultiPoint - typePoint

// cursor reads EWKB. No other code indexes the bytes of a geometry. After the first error it reads nothing more.
type cursor struct {
	data []byte
	big  bool // byte order of the current geometry
	err  error
}

// header is the decoded header of a geometry.
type header struct {
	typ  uint32
	srid uint32
	hasZ bool
	dims int // ordinates per position, including M
}

func (c *cursor) fail(reason string) {
	if c.err == nil {
		c.err = fmt.Errorf("%w: %s", ErrMalformed, reason)
	}
}

// take returns the next n bytes, or nil after an error.
func (c *cursor) take(n int) []byte {
	if c.err == nil && n > len(c.data) {
		c.fail("unexpected end")
	}
	if c.err != nil {
		return nil
	}
	head := c.data[:n]
	c.data = c.data[n:]
	return head
}

func (c *cursor) uint32() uint32 {
	b := c.take(4)
	switch {
	case b == nil:
		return 0
	case c.big:
		return binary.BigEndian.Uint32(b)
	default:
		return binary.LittleEndian.Uint32(b)
	}
}

// count reads a number of elements of at least size bytes each. It fails if the remaining bytes cannot hold that many, so a wrong
// number never causes a large allocation or a long loop.
func (c *cursor) count(size int) int {
	n := c.uint32()
	if uint64(n)*uint64(size) > uint64(len(c.data)) {
		c.fail("element count exceeds the remaining bytes")
		return 0
	}
	return int(n)
}

// header reads the byte order, type and SRID of a geometry.
func (c *cursor) header() header {
	b := c.take(1)
	if b == nil {
		return header{}
	}
	if b[0] > 1 {
		c.fail("unknown byte order")
	}
	c.big = b[0] == 0
	typ := c.uint32()
	h := header{typ: typ &^ (flagZ | flagM | flagSRID), hasZ: typ&flagZ != 0, dims: 2}
	if typ&flagZ != 0 {
		h.dims++
	}
	if typ&flagM != 0 {
		h.dims++
	}
	if typ&flagSRID != 0 {
		h.srid = c.uint32()
	}
	return h
}

// float returns the i-th ordinate of b.
func (c *cursor) float(b []byte, i int) float64 {
	if c.big {
		return math.Float64frombits(binary.BigEndian.Uint64(b[8*i:]))
	}
	return math.Float64frombits(binary.LittleEndian.Uint64(b[8*i:]))
}

// positions reads n positions into s, without M.
func (c *cursor) positions(s *shape, h header, n int) {
	b := c.take(8 * h.dims * n)
	if b == nil {
		return
	}
	s.coords = slices.Grow(s.coords, n*s.stride)
	if !c.big && h.dims == s.stride { // as PostGIS usually writes them
		added := s.coords[len(s.coords):][:n*s.stride]
		for i := range added {
			added[i] = math.Float64frombits(binary.LittleEndian.Uint64(b[8*i : 8*i+8]))
		}
		s.coords = s.coords[:len(s.coords)+len(added)]
		return
	}
	for i := 0; i < n*h.dims; i += h.dims {
		for j := range s.stride {
			s.coords = append(s.coords, c.float(b, i+j))
		}
	}
}

// point reads a point as a line of one position. PostGIS writes an empty point as NaN in every ordinate.
func (c *cursor) point(s *shape, h header) {
	rest := c.data
	b := c.take(8 * h.dims)
	if b == nil {
		return
	}
	for i := range h.dims {
		if !math.IsNaN(c.float(b, i)) {
			c.data = rest
			c.positions(s, h, 1)
			s.endLine()
			return
		}
	}
}

// line reads the positions of a line string or ring.
func (c *cursor) line(s *shape, h header) {
	if n := c.count(8 * h.dims); n > 0 {
		c.positions(s, h, n)
		s.endLine()
	}
}

// part reads the body of one simple geometry.
func (c *cursor) part(s *shape, h header) {
	switch h.typ {
	case typePoint:
		c.point(s, h)
	case typeLineString:
		c.line(s, h)
	case typePolygon, typeTriangle:
		for range c.count(4) {
			c.line(s, h)
		}
	}
	s.endPart()
}

// parts reads the members of a multi geometry or surface, which must all have type typ.
func (c *cursor) parts(s *shape, h header, typ uint32) {
	for range c.count(9) {
		m := c.header()
		if c.err == nil && (m.typ != typ || !m.alike(h)) {
			c.fail("a member does not match the type of its multi geometry")
		}
		if c.err != nil {
			return
		}
		c.part(s, m)
	}
}

// alike reports whether two geometries have the same ordinates.
func (h header) alike(other header) bool { return h.dims == other.dims && h.hasZ == other.hasZ }

// body reads the content of any geometry except a collection. It reports false for a curve, which it does not read.
func (c *cursor) body(s *shape, h header) bool {
	switch h.typ {
	case typePoint, typeLineString, typePolygon, typeTriangle:
		c.part(s, h)
	case typeMultiPoint, typeMultiLineString, typeMultiPolygon:
		c.parts(s, h, h.typ-multiOf)
	case typePolyhedralSurface:
		c.parts(s, h, typePolygon)
	case typeTIN:
		c.parts(s, h, typeTriangle)
	default:
		return false
	}
	return true
}

// collection reads the members of a collection. Nested collections are flattened in the same loop, so nesting does not cause
// recursion. It reports false if a member is a curve.
func (c *cursor) collection(s *shape, h header) bool {
	for left := c.count(9); left > 0 && c.err == nil; left-- {
		m := c.header()
		switch {
		case c.err != nil:
		case m.typ == 0 || m.typ > typeTriangle || !m.alike(h):
			c.fail("a member has an invalid type or other dimensions than its collection")
		case m.typ == typeCollection:
			left += c.count(9)
		case !c.body(s, m):
			return false
		default:
			s.kindsAre(flat(m.typ))
		}
	}
	return true
}
