//go:build cgo

package area

import (
	"errors"
	"fmt"
	"math"

	"github.com/uber/h3-go/v4"
)

// The steps that the index may take for one cover. Only an area with very many long edges or shapes on top of each other needs more.
const (
	baseSteps      = 400_000_000
	stepsPerFilter = 20_000
)

var errTangled = errors.New("too many of its edges or polygons overlap: merge or simplify them, as with ST_Union or ST_SimplifyPreserveTopology")

// closest returns the cover with the finest resolution that needs at most limit filters, and the cells of those filters. H3's own polygon
// fill is not used: it omits cells whose centre lies outside the polygon, although parts of them lie inside.
func (a *Area) closest(finest, limit int, reach float64) (*Cover, []uint64, error) {
	base, err := h3.Res0Cells()
	if err != nil {
		return nil, nil, fmt.Errorf("list H3 base cells: %w", err)
	}
	x := newIndex(a.shapes, baseSteps+stepsPerFilter*int64(min(limit, math.MaxInt32)))
	var best *walk
	fewest := len(base)
	for res := 0; res <= finest; res++ {
		// Complete sets of children are merged into their parent, so more than limit cells may be examined. left bounds this work.
		w := &walk{area: x, resolution: res, reach: reach, left: len(base) + 16*limit}
		for _, c := range base {
			if _, err := w.add(c); err != nil {
				return nil, nil, err
			}
		}
		if w.left < 0 {
			break
		}
		fewest = min(fewest, len(w.cells))
		if len(w.cells) <= limit {
			best = w
		}
	}
	if best == nil {
		return nil, nil, fmt.Errorf("it takes %d filters, and at most %d are allowed: allow more, or follow all subjects", fewest, limit)
	}
	cells := make([]uint64, len(best.cells))
	for i, c := range best.cells {
		cells[i] = uint64(c)
	}
	return &Cover{Resolution: best.resolution, Margin: best.margin}, cells, nil
}

// walk descends from the base cells to the cells of one resolution that cover an area.
//
// A subject follows the hierarchy of cell indexes, and an H3 cell does not contain its descendants exactly: some reach beyond its
// edge, and some of its own rim belongs to neighbours. So a cell is compared with the area by the space of all its descendants.
type walk struct {
	area       *index
	resolution int
	reach      float64 // see Options
	left       int     // how many cells along the edge may still be examined
	cells      []h3.Cell
	margin     float64
}

// add appends the descendants of c that cover the area, or c itself if all of them do. It reports whether c itself was appended.
// Once w.left is negative, it appends nothing more. The cells are then incomplete, and closest discards the walk.
func (w *walk) add(c h3.Cell) (bool, error) {
	place, err := placeOf(c, w.reach)
	if err != nil {
		return false, fmt.Errorf("locate H3 cell %v: %w", c, err)
	}
	relation := w.area.relate(place.box)
	if w.area.steps < 0 {
		return false, errTangled
	}
	if relation == apart || w.left < 0 {
		return false, nil
	}
	if relation == within {
		w.cells = append(w.cells, c)
		return true, nil
	}
	if c.Resolution() == w.resolution {
		w.left--
		w.cells = append(w.cells, c)
		w.margin = max(w.margin, place.reach)
		return true, nil
	}

	children, err := c.Children(c.Resolution() + 1)
	if err != nil {
		return false, fmt.Errorf("divide H3 cell %v: %w", c, err)
	}
	start, all := len(w.cells), true
	for _, child := range children {
		whole, err := w.add(child)
		if err != nil {
			return false, err
		}
		all = all && whole
	}
	if all {
		w.cells = append(w.cells[:start], c)
	}
	return all, nil
}

// place bounds the positions of the features in a cell.
type place struct {
	box           // contains every position whose cell is c or a descendant of c
	reach float64 // maximum distance in metres from such a position to any point of the box
}

// bulge is how far the descendants of a cell reach from its centre, relative to its corners: 1.053 for hexagons nested in the
// plane, plus a reserve for their distortion on the sphere.
const bulge = 1.1

// placeOf returns the place of a cell, widened by so many metres.
func placeOf(c h3.Cell, wider float64) (place, error) {
	centre, err := c.LatLng()
	if err != nil {
		return place{}, err
	}
	corners, err := c.Boundary()
	if err != nil {
		return place{}, err
	}

	radius := 0.0
	for _, corner := range corners {
		radius = max(radius, bulge*h3.GreatCircleDistanceRads(centre, corner))
	}
	radius += 1.01 * wider / earthRadius // distances on the spheroid differ by less than 1 %
	const degree = math.Pi / 180
	b := box{centre.Lng - 180, centre.Lat - radius/degree, centre.Lng + 180, centre.Lat + radius/degree}
	if b.south > -90 && b.north < 90 { // otherwise it contains a pole, and therefore every longitude
		half := math.Asin(min(1, math.Sin(radius)/math.Cos(centre.Lat*degree))) / degree
		b.west, b.east = centre.Lng-half, centre.Lng+half
	}
	b.south, b.north = max(b.south, -90), min(b.north, 90)
	corner := 0.0
	for _, lat := range []float64{b.south, b.north} {
		corner = max(corner, h3.GreatCircleDistanceRads(centre, h3.LatLng{Lat: lat, Lng: b.east}))
	}
	return place{box: b, reach: (radius + corner) * earthRadius}, nil
}
