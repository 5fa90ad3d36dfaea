package area

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// WKT returns the area of a geometry in well-known text, without an SRID. The rules and limits of GeoJSON apply.
func WKT(text []byte) (*Area, error) {
	r := wktReader{rest: bytes.TrimSpace(text)}
	r.next()
	if err := r.object(0); err != nil {
		return nil, fmt.Errorf("read WKT: %w", err)
	}
	if len(r.token) > 0 {
		return nil, fmt.Errorf("read WKT: %w", r.unexpected("the end"))
	}
	if len(r.shapes) == 0 {
		return nil, errors.New("read WKT: it holds no position")
	}
	return &Area{shapes: r.shapes}, nil
}

// wktReader makes the shapes of a WKT text. Unlike a parser that builds the geometry first, it keeps only what becomes an edge.
type wktReader struct {
	reader
	token []byte // a word, a number or a sign; empty at the end
	rest  []byte
	// dimensions is how many numbers each position of the current geometry has; 0 before the first.
	dimensions int
}

const (
	wktSpace = " \t\r\n\v\f"
	wktSigns = "(),"
)

// next moves to the next token.
func (r *wktReader) next() {
	text := bytes.TrimLeft(r.rest, wktSpace)
	end := bytes.IndexAny(text, wktSpace+wktSigns)
	switch {
	case end < 0:
		end = len(text)
	case end == 0: // a sign
		end = 1
	}
	r.token, r.rest = text[:end], text[end:]
}

// accept consumes the token if it is this word or sign.
func (r *wktReader) accept(word string) bool {
	found := bytes.EqualFold(r.token, []byte(word))
	if found {
		r.next()
	}
	return found
}

func (r *wktReader) unexpected(want string) error {
	if len(r.token) == 0 {
		return fmt.Errorf("want %s, got the end", want)
	}
	return fmt.Errorf("want %s, got %.30q before %.30q", want, r.token, r.rest)
}

// list calls read for each item of a list in parentheses, or of EMPTY.
func (r *wktReader) list(read func() error) error {
	if r.accept("EMPTY") {
		return nil
	}
	if !r.accept("(") {
		return r.unexpected("( or EMPTY")
	}
	for more := true; more; more = r.accept(",") {
		if err := read(); err != nil {
			return err
		}
	}
	if !r.accept(")") {
		return r.unexpected("a comma or )")
	}
	return nil
}

// typeName consumes the name of a type with its Z and M, and returns it in capitals without them. It returns "" for another token.
func (r *wktReader) typeName() string {
	word := r.token[:min(len(r.token), 30)]
	name := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(string(word)), "M"), "Z")
	switch name {
	case "POINT", "MULTIPOINT", "LINESTRING", "MULTILINESTRING", "POLYGON", "MULTIPOLYGON", "GEOMETRYCOLLECTION":
		r.next()
		r.accept("Z")
		r.accept("M")
		r.accept("ZM")
		return name
	default:
		return ""
	}
}

func (r *wktReader) object(depth int) error {
	if depth > maxDepth {
		return errTooDeep
	}
	r.dimensions = 0
	var s shape
	barePoint := func() error { return r.addTo(&s, r.position) }
	line := func() error { return r.addTo(&s, func() error { return r.list(r.position) }) }
	point := func() error {
		if string(r.token) == "(" || bytes.EqualFold(r.token, []byte("EMPTY")) {
			return r.single(line)
		}
		return barePoint()
	}
	polygon := func() error {
		s = shape{filled: true}
		return r.keep(&s, r.list(line))
	}

	switch r.typeName() {
	case "POINT":
		return r.keep(&s, r.single(line))
	case "MULTIPOINT":
		return r.keep(&s, r.list(point))
	case "LINESTRING":
		return r.keep(&s, line())
	case "MULTILINESTRING":
		return r.keep(&s, r.list(line))
	case "POLYGON":
		return polygon()
	case "MULTIPOLYGON":
		return r.list(polygon)
	case "GEOMETRYCOLLECTION":
		return r.list(func() error { return r.object(depth + 1) })
	default:
		return r.unexpected("a type such as POLYGON")
	}
}

// single calls read, which may read at most one position.
func (r *wktReader) single(read func() error) error {
	err := read()
	if err == nil && len(r.line) > 1 {
		return fmt.Errorf("a point has %d positions", len(r.line))
	}
	return err
}

// position appends the next position to r.line. Values after the latitude are dropped.
func (r *wktReader) position() error {
	var values [4]float64
	n := 0
	for ; n < len(values) && !r.isAtSign(); n++ {
		value, err := strconv.ParseFloat(string(r.token), 64)
		if err != nil {
			return r.unexpected("a number")
		}
		values[n] = value
		r.next()
	}
	if n < 2 {
		return r.unexpected("longitude and latitude")
	}
	if r.dimensions != 0 && n != r.dimensions {
		return fmt.Errorf("the position at %v %v has %d numbers, and those before it have %d", values[0], values[1], n, r.dimensions)
	}
	r.dimensions = n
	return r.add(position{values[0], values[1]})
}

// isAtSign reports whether the token is a sign, or the text has ended.
func (r *wktReader) isAtSign() bool {
	return len(r.token) == 0 || strings.IndexByte(wktSigns, r.token[0]) >= 0
}
