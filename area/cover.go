package area

import (
	"cmp"
	"fmt"
	"math"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// DefaultMax is the maximum number of filters for the cells of a cover if Options.Max is not set.
//
// Filters cost the server time. To create a consumer it compares each with every other, and all must fit into max_payload. In a stream
// with very many subjects, a consumer with several filters also reads old messages far more slowly than one with a single filter.
const DefaultMax = 256

// Options select the subjects that a cover follows, and its precision.
type Options struct {
	// Subject is the subject template of the outbox, such as "geo.{collection}.{event_type}.{h3}". Placeholders other than {h3}
	// match every value. To narrow the cover, write a value instead: "geo.parcels.*.{h3}".
	Subject string
	// Resolution is the outbox's h3_resolution, and the finest resolution of the cover's cells.
	Resolution int
	// Max is the maximum number of filters for cells; 0 means DefaultMax. If more were needed, the cells are coarser and the margin is wider.
	Max int
	// Reach widens the cover by so many metres. With the diameter of the largest feature, it matches every feature that touches the
	// area, wherever its routing point lies. Points need none.
	Reach float64
	// Markers makes the last filter from MarkerSubject. That filter also matches the markers of a published table: truncated,
	// snapshot_begin and snapshot_end, which every follower of a table needs. Otherwise a value for the event type, the key or a column
	// in Subject excludes them.
	Markers bool
	// MarkerSubject is the template for the filter of Markers; "" means Subject. If Subject has a value in place of {column:tenant}, give
	// the table's own template here, because markers have $all in that place.
	MarkerSubject string
}

// Cover is the set of subject filters with which a consumer follows an area.
type Cover struct {
	// Filters do not overlap. The last one is for the messages that every area needs, as that of a deleted feature whose place is unknown.
	Filters    []string
	Resolution int     // of the cells along the area's edge
	Margin     float64 // in metres: features up to this far outside the area are received too
}

// Cover returns the filters that follow the area. It fails in a program that was built without cgo.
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
	c, cells, err := a.closest(o.Resolution, o.Max, o.Reach)
	if err != nil {
		return nil, fmt.Errorf("cover area: %w", err)
	}
	for _, cell := range cells {
		c.Filters = append(c.Filters, t.filter(cell, o.Resolution))
	}
	if o.Markers {
		if t, err = parseTemplate(cmp.Or(o.MarkerSubject, o.Subject)); err != nil {
			return nil, fmt.Errorf("cover markers: %w", err)
		}
	}
	c.Filters = append(c.Filters, t.everywhere(o.Resolution))
	return c, nil
}

const earthRadius = 6371007.2 // in metres, the value that H3 uses
