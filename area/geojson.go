package area

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// GeoJSON returns the area of a GeoJSON object: a geometry of any type, a Feature, or a collection with all its members. A surface
// or line crosses the antimeridian if it is cut there as RFC 7946 requires, if its longitudes continue beyond 180, or if two
// neighbouring positions are more than 180 degrees apart and no position lies on the antimeridian itself. A ring that runs around
// the world encloses the pole that it is nearer to. Collections may be nested 32 deep. The object may have 2,000,000 positions, in 500,000
// geometries and polygons.
func GeoJSON(text []byte) (a *Area, err error) {
	if !utf8.Valid(text) || bytes.HasPrefix(text, []byte("\ufeff")) { // others need no copy
		text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
		if err != nil {
			return nil, fmt.Errorf("read GeoJSON: %w", err)
		}
	}
	if err := json.Unmarshal(text, &struct{}{}); err != nil {
		return nil, fmt.Errorf("read GeoJSON: %w", err)
	}
	a, err = readObject(text)
	if err != nil {
		return nil, fmt.Errorf("read GeoJSON: %w", err)
	}
	if len(a.shapes) == 0 {
		return nil, errors.New("read GeoJSON: it holds no position")
	}
	return a, nil
}

// A position of 6 bytes becomes an edge of 32, and a shape takes twice that. A file of 32 MiB with coordinates to the metre stays below
// these limits.
const (
	maxPositions = 2_000_000
	maxShapes    = 500_000
	// maxDepth is how many collections and features may enclose an object.
	maxDepth = 32
)

// reader makes the shapes of a GeoJSON text, which must be valid JSON. It copies no part of the text, and keeps only what becomes an edge.
type reader struct {
	shapes    []shape
	positions int
	// line is reused for the positions of each line.
	line []position
}

func readObject(text []byte) (*Area, error) {
	var r reader
	err := r.object(text, 0)
	return &Area{shapes: r.shapes}, err
}

// decoderOf returns a decoder that accepts what encoding/json accepts. It reads a bytes.Buffer in place.
func decoderOf(text []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// nextValue returns the part of text that is the next value of d.
func nextValue(d *jsontext.Decoder, text []byte) ([]byte, error) {
	value, err := d.ReadValue()
	end := int(d.InputOffset())
	return text[end-len(value) : end], err
}

// eachItem calls read for each item of the next value of d, which is an array or null. read must consume the item.
func eachItem(d *jsontext.Decoder, read func() error) error {
	open, err := d.ReadToken()
	switch {
	case err != nil || open.Kind() == 'n':
		return err
	case open.Kind() != '[':
		return fmt.Errorf("want an array, got %.30q", open.String())
	}
	for d.PeekKind() != ']' {
		if err := read(); err != nil {
			return err
		}
	}
	_, err = d.ReadToken()
	return err
}

// members holds the members of all GeoJSON types.
type members struct {
	typ                                         string
	coordinates, geometry, geometries, features []byte
}

func membersOf(text []byte) (m members, err error) {
	d := decoderOf(text)
	open, err := d.ReadToken()
	if err != nil || open.Kind() != '{' {
		return m, fmt.Errorf("want an object, got %.30q", text)
	}
	for d.PeekKind() == '"' && err == nil {
		token, _ := d.ReadToken() // an error recurs at the value
		name := strings.ToLower(token.String())
		var value []byte
		value, err = nextValue(d, text)
		switch name {
		case "type":
			err = json.Unmarshal(value, &m.typ)
		case "coordinates":
			m.coordinates = value
		case "geometry":
			m.geometry = value
		case "geometries":
			m.geometries = value
		case "features":
			m.features = value
		}
	}
	return m, err
}

func (r *reader) object(text []byte, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("collections are nested deeper than the limit of %d: put their members into one", maxDepth)
	}
	m, err := membersOf(text)
	if err != nil {
		return err
	}

	switch m.typ {
	case "FeatureCollection", "GeometryCollection":
		if err := r.objects(m.features, depth+1); err != nil {
			return err
		}
		return r.objects(m.geometries, depth+1)
	case "Feature":
		if isAbsent(m.geometry) {
			return nil
		}
		return r.object(m.geometry, depth+1)
	case "Point", "MultiPoint", "LineString", "MultiLineString", "Polygon", "MultiPolygon":
		if err := r.geometry(m.typ, m.coordinates); err != nil {
			return fmt.Errorf("coordinates of a %s: %w", m.typ, err)
		}
		return nil
	default:
		return fmt.Errorf("type %.30q: want a geometry, a Feature or a FeatureCollection", m.typ)
	}
}

func isAbsent(value []byte) bool { return len(value) == 0 || string(value) == "null" }

// objects reads an array of objects.
func (r *reader) objects(text []byte, depth int) error {
	if isAbsent(text) {
		return nil
	}
	d := decoderOf(text)
	return eachItem(d, func() error {
		member, err := nextValue(d, text)
		if err != nil {
			return err
		}
		return r.object(member, depth)
	})
}

// geometry reads coordinates that are nested as the type requires.
func (r *reader) geometry(typ string, text []byte) error {
	if len(text) == 0 {
		return errors.New("they are missing")
	}
	d := decoderOf(text)
	var s shape
	point := func() error { return r.addTo(&s, func() error { return r.position(d) }) }
	line := func() error {
		return r.addTo(&s, func() error { return eachItem(d, func() error { return r.position(d) }) })
	}
	polygon := func() error {
		s = shape{filled: true}
		return r.keep(&s, eachItem(d, line))
	}

	switch typ {
	case "Point":
		return r.keep(&s, point())
	case "MultiPoint":
		return r.keep(&s, eachItem(d, point))
	case "LineString":
		return r.keep(&s, line())
	case "MultiLineString":
		return r.keep(&s, eachItem(d, line))
	case "Polygon":
		return polygon()
	default:
		return eachItem(d, polygon)
	}
}

// keep adds s to the area, unless it is empty, or reading it has failed with err.
func (r *reader) keep(s *shape, err error) error {
	switch {
	case err != nil || len(s.edges) == 0:
		return err
	case len(r.shapes) == maxShapes:
		return fmt.Errorf("the area has more than the limit of %d geometries and polygons: merge them, as with ST_Union", maxShapes)
	}
	r.shapes = append(grow(r.shapes, 1), *s)
	return nil
}

// addTo adds a line to s, whose positions read appends to r.line. If s is filled, the line is a ring.
func (r *reader) addTo(s *shape, read func() error) error {
	r.line = r.line[:0]
	if err := read(); err != nil {
		return err
	}
	if len(r.line) == 0 {
		return nil
	}
	if first := r.line[0]; s.filled && first != r.line[len(r.line)-1] {
		return fmt.Errorf("the ring from [%v %v] is not closed: its first and last positions differ", first.lon, first.lat)
	}
	s.edges = grow(s.edges, len(r.line))
	s.addLine(unwrap(r.line))
	return nil
}

// position appends the next position of d to r.line, unless it is empty. Values after the latitude are dropped.
func (r *reader) position(d *jsontext.Decoder) error {
	if d.PeekKind() == 'n' {
		return errors.New("null is no position")
	}
	var values [2]float64
	n := 0
	err := eachItem(d, func() error {
		token, err := d.ReadToken()
		if err != nil {
			return err
		}
		if token.Kind() != '0' {
			return fmt.Errorf("%.30s is no number", token.String())
		}
		if n < len(values) {
			values[n], err = token.Float()
		}
		n++
		return err
	})
	p := position{values[0], values[1]}
	switch {
	case err != nil || n == 0: // POINT EMPTY
		return err
	case n == 1:
		return fmt.Errorf("position [%v]: want longitude and latitude", p.lon)
	}
	return r.add(p)
}

// add appends p to r.line.
func (r *reader) add(p position) error {
	if r.positions == maxPositions {
		return fmt.Errorf("the area has more than the limit of %d positions: simplify it, as with ST_SimplifyPreserveTopology", maxPositions)
	}
	r.positions++
	r.line = append(grow(r.line, 1), p)
	return p.check()
}

// grow returns s with room for n more items. It doubles a slice that is full, because the small steps of append leave four times as much garbage.
func grow[T any](s []T, n int) []T {
	if len(s)+n <= cap(s) {
		return s
	}
	doubled := min(2*cap(s), maxPositions)
	return append(make([]T, 0, max(len(s)+n, doubled)), s...)
}

// unwrap makes the longitudes of a line that crosses the antimeridian continuous: they continue beyond 180.
// It changes line in place. A line with a position on the antimeridian stays as it is.
func unwrap(line []position) []position {
	steps := false
	for i, p := range line {
		if math.Abs(p.lon) == 180 {
			return line // already cut there, or meant to span the world
		}
		steps = steps || i > 0 && math.Abs(p.lon-line[i-1].lon) > 180
	}
	for i := 1; steps && i < len(line); i++ {
		line[i].lon += 360 * math.Round((line[i-1].lon-line[i].lon)/360)
	}
	return line
}

// addLine adds the edges of a line. A ring that ends a full turn from its start encloses a pole, and gets an edge along it.
// The mean latitude of its positions chooses the pole. line must be unwrapped, and not empty.
func (s *shape) addLine(line []position) {
	first, last := line[0], line[len(line)-1]
	if len(line) == 1 {
		s.line(first, first)
	}
	sum := 0.0
	for i := 1; i < len(line); i++ {
		s.line(line[i-1], line[i])
		sum += line[i].lat
	}
	if s.filled && math.Abs(last.lon-first.lon) > 180 {
		pole := math.Copysign(90, sum)
		s.line(position{first.lon, pole}, position{last.lon, pole})
	}
}
