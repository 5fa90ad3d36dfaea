package area

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// GeoJSON returns the area of a GeoJSON object: a geometry of any type, a Feature, or a collection with all its members. A surface
// or line crosses the antimeridian if it is cut there as RFC 7946 requires, if its longitudes continue beyond 180, or if two
// neighbouring positions are more than 180 degrees apart and no position lies on the antimeridian itself. A ring that runs around
// the world encloses the pole that it is nearer to. Collections may be nested 32 deep.
func GeoJSON(text []byte) (*Area, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	if err != nil {
		return nil, fmt.Errorf("read GeoJSON: %w", err)
	}

	a := &Area{}
	var o object
	if err := json.Unmarshal(text, &o); err != nil {
		return nil, fmt.Errorf("read GeoJSON: %w", err)
	}
	if err := a.read(o, 0); err != nil {
		return nil, fmt.Errorf("read GeoJSON: %w", err)
	}
	if len(a.shapes) == 0 {
		return nil, errors.New("read GeoJSON: it holds no position")
	}
	return a, nil
}

// object holds the members of all GeoJSON types.
type object struct {
	Type        string          `json:"type"`
	Coordinates json.RawMessage `json:"coordinates"`
	Geometry    *object         `json:"geometry"`
	Geometries  []object        `json:"geometries"`
	Features    []object        `json:"features"`
}

// maxDepth is how many collections and features may enclose an object.
const maxDepth = 32

func (a *Area) read(o object, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("collections are nested deeper than the limit of %d: put their members into one", maxDepth)
	}

	switch o.Type {
	case "FeatureCollection", "GeometryCollection":
		for _, member := range append(o.Features, o.Geometries...) {
			if err := a.read(member, depth+1); err != nil {
				return err
			}
		}
		return nil
	case "Feature":
		if o.Geometry == nil {
			return nil
		}
		return a.read(*o.Geometry, depth+1)
	case "Point":
		return readAll(o, func(p coordinates) error { return a.add(false, []coordinates{p}) })
	case "MultiPoint":
		return readAll(o, func(points []coordinates) error {
			for _, p := range points {
				if err := a.add(false, []coordinates{p}); err != nil {
					return err
				}
			}
			return nil
		})
	case "LineString":
		return readAll(o, func(line []coordinates) error { return a.add(false, line) })
	case "MultiLineString":
		return readAll(o, func(lines [][]coordinates) error { return a.add(false, lines...) })
	case "Polygon":
		return readAll(o, func(rings [][]coordinates) error { return a.add(true, rings...) })
	case "MultiPolygon":
		return readAll(o, func(polygons [][][]coordinates) error {
			for _, rings := range polygons {
				if err := a.add(true, rings...); err != nil {
					return err
				}
			}
			return nil
		})
	default:
		return fmt.Errorf("type %q: want a geometry, a Feature or a FeatureCollection", o.Type)
	}
}

// readAll decodes the object's coordinates, nested as its type requires, and passes them to add.
func readAll[T any](o object, add func(T) error) error {
	var all T
	if err := json.Unmarshal(o.Coordinates, &all); err != nil {
		return fmt.Errorf("coordinates of a %s: %w", o.Type, err)
	}
	return add(all)
}

// coordinates is one position: longitude, latitude and any further values.
type coordinates []float64

// UnmarshalJSON rejects null, which encoding/json would read as 0: a position off the coast of Africa.
func (c *coordinates) UnmarshalJSON(text []byte) error {
	if bytes.Contains(text, []byte("null")) {
		return fmt.Errorf("position %s: null is no number", text)
	}
	return json.Unmarshal(text, (*[]float64)(c))
}

// add adds a shape made of lines. If filled is set, they are the rings of a surface.
func (a *Area) add(filled bool, lines ...[]coordinates) error {
	s := shape{filled: filled}
	for _, line := range lines {
		positions, err := readLine(line)
		if err != nil {
			return err
		}
		if len(positions) == 0 {
			continue
		}
		if filled && positions[0] != positions[len(positions)-1] {
			return fmt.Errorf("the ring from %v is not closed: its first and last positions differ", line[0])
		}
		s.addLine(unwrap(positions))
	}
	if len(s.edges) > 0 {
		a.shapes = append(a.shapes, s)
	}
	return nil
}

func readLine(line []coordinates) ([]position, error) {
	positions := make([]position, 0, len(line))
	for _, c := range line {
		if len(c) == 0 {
			continue // POINT EMPTY
		}
		if len(c) < 2 {
			return nil, fmt.Errorf("position %v: want longitude and latitude", c)
		}
		p := position{c[0], c[1]}
		if err := p.check(); err != nil {
			return nil, err
		}
		positions = append(positions, p)
	}
	return positions, nil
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
