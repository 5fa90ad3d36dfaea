package area

import (
	"encoding/json"
	"fmt"
	"math"
)

// Holds reports whether a feature is in the area after the message with this body. A follower stores the
// feature if so, and deletes it otherwise.
//
// A feature is in the area if its geometry has a position in the area or on its edge, as with ST_Intersects in EPSG:4326, to the
// centimetre that is published. For a geometry that was too large to publish, its bounding box counts. The result is false for the
// actions "removed" and "left", and without a geometry.
//
// Filters go by the routing point, so a line or polygon that only reaches into the area may not be received. With Options.Reach,
// all are.
func (a *Area) Holds(body []byte) (bool, error) {
	var m struct {
		Action   string          `json:"action"`
		Geometry json.RawMessage `json:"geometry"`
		BBox     []float64       `json:"bbox"`
	}
	feature := &Area{}
	err := json.Unmarshal(body, &m)
	switch {
	case err != nil, m.Action == "removed", m.Action == "left":
	case !isAbsent(m.Geometry):
		feature, err = readObject(m.Geometry)
	case len(m.BBox) == 4:
		feature, err = Box(m.BBox[0], m.BBox[1], m.BBox[2], m.BBox[3])
	case m.Action == "":
		err = fmt.Errorf("%.60q has neither an action nor a geometry", body)
	}
	if err != nil {
		return false, fmt.Errorf("read feature message: %w", err)
	}
	for i := range a.shapes {
		for j := range feature.shapes {
			if s, t := &a.shapes[i], &feature.shapes[j]; s.holdsStartOf(t) || t.holdsStartOf(s) || s.crosses(t) {
				return true, nil
			}
		}
	}
	return false, nil
}

// holdsStartOf reports whether a line or ring of t begins in s. If no edges cross, that is so for all its positions or for none.
func (s *shape) holdsStartOf(t *shape) bool {
	for i, e := range t.edges {
		if (i == 0 || e.a != t.edges[i-1].b) && s.relate(edge{e.a, e.a}.bounds()) != apart {
			return true
		}
	}
	return false
}

// crosses reports whether an edge of s and one of t have a position in common.
func (s *shape) crosses(t *shape) bool {
	for by := 360 * math.Ceil((s.bounds.west-t.bounds.east)/360); t.bounds.west+by <= s.bounds.east; by += 360 {
		for _, e := range s.edges {
			if !e.touches(t.bounds.turned(by)) {
				continue
			}
			for _, f := range t.edges {
				f.a.lon, f.b.lon = f.a.lon+by, f.b.lon+by
				if e.touches(f.bounds()) && e.side(f.a)*e.side(f.b) <= 0 && f.side(e.a)*f.side(e.b) <= 0 {
					return true
				}
			}
		}
	}
	return false
}
