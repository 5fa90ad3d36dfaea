package geometry

import "math"

// writer appends one geometry as GeoJSON. It stops early once buf is longer than limit.
type writer struct {
	buf   []byte
	limit int // 0 or less: no limit
}

func (w *writer) full() bool { return w.limit > 0 && len(w.buf) > w.limit }

var typeNames = [...]string{
	typePoint:           "Point",
	typeLineString:      "LineString",
	typePolygon:         "Polygon",
	typeMultiPoint:      "MultiPoint",
	typeMultiLineString: "MultiLineString",
	typeMultiPolygon:    "MultiPolygon",
}

// geometry writes s, and reports whether the result is within the limit. After false, w.buf may lack positions, and must not be published.
func (w *writer) geometry(s *shape) bool {
	switch s.typ {
	case typePoint, typeLineString, typePolygon:
		w.simple(s, 0)
	case typeCollection:
		w.buf = append(w.buf, `{"type":"GeometryCollection","geometries":`...)
		w.members(s, w.simple)
	default:
		w.begin(s.typ)
		w.members(s, w.part)
	}
	return !w.full()
}

// begin writes the start of a geometry, up to its coordinates.
func (w *writer) begin(typ uint32) {
	w.buf = append(w.buf, `{"type":"`...)
	w.buf = append(w.buf, typeNames[typ]...)
	w.buf = append(w.buf, `","coordinates":`...)
}

// simple writes part i as a separate geometry.
func (w *writer) simple(s *shape, i int) {
	w.begin(s.kind(i))
	w.part(s, i)
	w.buf = append(w.buf, '}')
}

// members writes all parts as an array, and closes the geometry.
func (w *writer) members(s *shape, write func(*shape, int)) {
	for i := 0; i < len(s.parts) && !w.full(); i++ {
		w.separate(i)
		write(s, i)
	}
	w.buf = append(w.buf, "]}"...)
}

// separate writes the bracket or comma before element i of an array.
func (w *writer) separate(i int) {
	before := byte('[')
	if i > 0 {
		before = ','
	}
	w.buf = append(w.buf, before)
}

// part writes the coordinates of one point, line or polygon.
func (w *writer) part(s *shape, i int) {
	first, end := s.part(i)
	switch s.kind(i) {
	case typePoint:
		w.position(s.line(first))
	case typeLineString:
		w.line(s.line(first), s.stride, style{})
	default:
		for r := first; r < end && !w.full(); r++ {
			w.separate(r - first)
			w.ring(s.line(r), s.stride, r == first)
		}
		w.buf = append(w.buf, ']')
	}
}

func (w *writer) position(p []float64) {
	buf := append(w.buf, '[')
	buf = AppendNumber(buf, p[0])
	buf = append(buf, ',')
	buf = AppendNumber(buf, p[1])
	if len(p) > 2 {
		buf = append(buf, ',')
		buf = AppendNumber(buf, p[2])
	}
	w.buf = append(buf, ']')
}

// ring writes a ring: the exterior counter-clockwise, a hole clockwise. A ring without an area gets the direction that
// ST_ForcePolygonCCW gives it. A ring that rounding would reverse or flatten is written with all its digits.
func (w *writer) ring(ring []float64, stride int, exterior bool) {
	area, doubt := signedArea(ring, stride)
	harmed := false
	if math.Abs(area) <= doubt {
		area, harmed = rounded(ring, stride, area)
	}
	w.line(ring, stride, style{backwards: area > 0 != exterior, unrounded: harmed})
}

// style says how a line is written.
type style struct {
	backwards bool
	unrounded bool // longitudes and latitudes keep all their digits
}

// line writes the positions of a line string or a ring.
func (w *writer) line(line []float64, stride int, how style) {
	i, step := 0, stride
	if how.backwards {
		i, step = len(line)-stride, -stride
	}
	write := w.position
	if how.unrounded {
		write = w.precisely
	}

	w.buf = append(w.buf, '[')
	for ; i >= 0 && i < len(line) && !w.full(); i += step {
		write(line[i : i+stride])
		w.buf = append(w.buf, ',')
	}
	w.buf[len(w.buf)-1] = ']' // replaces the last comma
}

// precisely writes a position without rounding its longitude and latitude.
func (w *writer) precisely(p []float64) {
	w.buf = appendFull(append(w.buf, '['), p[0])
	w.buf = appendFull(append(w.buf, ','), p[1])
	if len(p) > 2 {
		w.buf = AppendNumber(append(w.buf, ','), p[2])
	}
	w.buf = append(w.buf, ']')
}
