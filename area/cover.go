package area

import (
	"cmp"
	"fmt"
	"math"

	"github.com/uber/h3-go/v4"

	"github.com/tidegate-cdc/tidegate/geometry"
)

// DefaultMax is the maximum number of filters of a cover if Options.Max is not set.
const DefaultMax = 256

// Options select the subjects that a cover follows, and its precision.
type Options struct {
	// Subject is the subject template of the outbox, such as "geo.{collection}.{event_type}.{h3}". Placeholders other than {h3}
	// match every value. To narrow the cover, write a value instead: "geo.parcels.*.{h3}".
	Subject string
	// Resolution is the outbox's h3_resolution, and the finest resolution of the cover's cells.
	Resolution int
	// Max is the maximum number of filters; 0 means DefaultMax. If more were needed, the cells are coarser and the margin is wider.
	Max int
	// Reach widens the cover by so many metres. With the diameter of the largest feature, it matches every feature that touches the
	// area, wherever its routing point lies. Points need none.
	Reach float64
	// Markers adds a last filter, beyond Max, for the markers of a published table: truncated, snapshot_begin and snapshot_end. They
	// have no place, and every follower of a table needs them. A value for the event type, the key or a column in Subject excludes
	// them, unless MarkerSubject is set.
	Markers bool
	// MarkerSubject is the template for the filter of Markers; "" means Subject. If Subject has a value in place of {column:tenant}, give
	// the table's own template here, because markers have $all in that place.
	MarkerSubject string
}

// Cover is the set of subject filters with which a consumer follows an area.
type Cover struct {
	Filters    []string // they do not overlap
	Resolution int      // of the cells along the area's edge
	Margin     float64  // in metres: features up to this far outside the area are received too
}

// Cover returns the filters that follow the area.
func (a *Area) Cover(o Options) (*Cover, error) {
	t, err := parseTemplate(o.Subject)
	if err != nil {
		return nil, fmt.Errorf("cover area: %w", err)
	}
	if o.Resolution < 0 || o.Resolution > geometry.MaxResolution {
		return nil, fmt.Errorf("cover area: resolution %d: want 0 to %d", o.Resolution, geometry.MaxResolution)
	}
	if !(o.Reach >= 0 && o.Reach <= math.Pi*earthRadius) {
		return nil, fmt.Errorf("cover area: reach %v: want 0 to 20000000 metres", o.Reach)
	}
	if o.Max <= 0 {
		o.Max = DefaultMax
	}
	w, err := a.closest(o.Resolution, o.Max, o.Reach)
	if err != nil {
		return nil, fmt.Errorf("cover area: %w", err)
	}
	c := &Cover{Resolution: w.resolution, Margin: w.margin}
	for _, cell := range w.cells {
		c.Filters = append(c.Filters, t.filter(cell, o.Resolution))
	}
	if o.Markers {
		if t, err = parseTemplate(cmp.Or(o.MarkerSubject, o.Subject)); err != nil {
			return nil, fmt.Errorf("cover markers: %w", err)
		}
		c.Filters = append(c.Filters, t.markers(o.Resolution))
	}
	return c, nil
}

// closest returns the cover with the finest resolution that needs at most limit filters. H3's own polygon fill is not used: it
// omits cells whose centre lies outside the polygon, although parts of them lie inside.
func (a *Area) closest(finest, limit int, reach float64) (*walk, error) {
	base := h3.Res0Cells()
	var best *walk
	fewest := len(base)
	for res := 0; res <= finest; res++ {
		// Complete sets of children are merged into their parent, so more than limit cells may be examined. left bounds this work.
		w := &walk{area: a, resolution: res, reach: reach, left: len(base) + 16*limit}
		for _, c := range base {
			w.add(c)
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
		return nil, fmt.Errorf("it takes %d filters, and at most %d are allowed: allow more, or follow all subjects", fewest, limit)
	}
	return best, nil
}

// walk descends from the base cells to the cells of one resolution that cover an area.
//
// A subject follows the hierarchy of cell indexes, and an H3 cell does not contain its descendants exactly: some reach beyond its
// edge, and some of its own rim belongs to neighbours. So a cell is compared with the area by the space of all its descendants.
type walk struct {
	area       *Area
	resolution int
	reach      float64 // see Options
	left       int     // how many cells along the edge may still be examined
	cells      []h3.Cell
	margin     float64
}

// add appends the descendants of c that cover the area, or c itself if all of them do. It reports whether c itself was appended.
func (w *walk) add(c h3.Cell) bool {
	place := placeOf(c, w.reach)
	relation := w.area.relate(place.box)
	if relation == apart || w.left < 0 {
		return false
	}
	if relation == within {
		w.cells = append(w.cells, c)
		return true
	}
	if c.Resolution() == w.resolution {
		w.left--
		w.cells = append(w.cells, c)
		w.margin = max(w.margin, place.reach)
		return true
	}
	start, all := len(w.cells), true
	for _, child := range c.Children(c.Resolution() + 1) {
		all = w.add(child) && all
	}
	if all {
		w.cells = append(w.cells[:start], c)
	}
	return all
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
func placeOf(c h3.Cell, wider float64) place {
	centre, radius := c.LatLng(), 0.0
	for _, corner := range c.Boundary() {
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
	return place{box: b, reach: (radius + corner) * earthRadius}
}

const earthRadius = 6371007.2 // in metres, the value that H3 uses
