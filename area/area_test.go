package area_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/uber/h3-go/v4"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// region is a followed bounding box: west, south, east, north.
type region [4]float64

// contains reports whether a position lies in the region or on its edge.
func (r region) contains(p h3.LatLng) bool {
	if p.Lat < r[1] || p.Lat > r[3] {
		return false
	}
	if math.Abs(p.Lat) == 90 {
		return true // all longitudes meet at a pole
	}
	width := r[2] - r[0]
	if width < 0 {
		width += 360
	}
	return math.Mod(p.Lng-r[0]+720, 360) <= width || p.Lng == r[2]
}

// distance returns the metres from a position outside the region to the nearest point of its four edges.
func (r region) distance(p h3.LatLng) float64 {
	east := r[2]
	if east < r[0] {
		east += 360
	}
	nearest := math.Inf(1)
	for _, e := range [4][4]float64{{r[0], r[1], east, r[1]}, {r[0], r[3], east, r[3]}, {r[0], r[1], r[0], r[3]}, {east, r[1], east, r[3]}} {
		at := func(share float64) float64 {
			return h3.GreatCircleDistanceM(p, h3.LatLng{Lat: e[1] + share*(e[3]-e[1]), Lng: e[0] + share*(e[2]-e[0])})
		}
		const steps = 4 // along a long edge the distance can have several minima
		for i := range steps {
			low, high := float64(i)/steps, float64(i+1)/steps
			for range 30 {
				third := (high - low) / 3
				if at(low+third) < at(high-third) {
					high -= third
				} else {
					low += third
				}
			}
			nearest = min(nearest, at(low))
		}
	}
	return nearest
}

func (r region) cover(t *testing.T, resolution, most int) *area.Cover {
	t.Helper()
	a, err := area.Box(r[0], r[1], r[2], r[3])
	if err != nil {
		t.Fatal(err)
	}
	c, err := a.Cover(area.Options{Subject: "geo.{h3}", Resolution: resolution, Max: most})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// difficultRegions returns regions where longitudes wrap, meridians meet, or H3 cells are irregular.
func difficultRegions() map[string]region {
	pentagon := mustH3(mustH3(h3.Pentagons(8))[3].LatLng())
	corner := mustH3(mustH3(h3.LatLngToCell(h3.LatLng{Lat: 52.5, Lng: 13.4}, 0)).Boundary())[0] // three base cells meet there
	return map[string]region{
		"a town":                      {13.1, 52.4, 13.3, 52.5},
		"smaller than a cell":         {13.4, 52.52, 13.4001, 52.5201},
		"a point":                     {13.405, 52.525, 13.405, 52.525},
		"across the antimeridian":     {179.9, -17.1, -179.9, -17},
		"up to the antimeridian":      {179.9, 65, 180, 65.1},
		"from the antimeridian":       {-180, 65, -179.9, 65.1},
		"around the north pole":       {-180, 89.9, 180, 90},
		"beside the north pole":       {10, 89.9, 40, 89.95},
		"around the south pole":       {-180, -90, 180, -89.9},
		"a slice to the south pole":   {-70, -90, -60, -89.8},
		"around a pentagon":           {pentagon.Lng - 0.05, pentagon.Lat - 0.05, pentagon.Lng + 0.05, pentagon.Lat + 0.05},
		"where three base cells meet": {corner.Lng - 0.01, corner.Lat - 0.01, corner.Lng + 0.01, corner.Lat + 0.01},
	}
}

// randomNear returns a random position in or around a region: up to half the region's size plus 2.5 margins beyond its edges.
func randomNear(dice *rand.Rand, r region, margin float64) h3.LatLng {
	width, height := r[2]-r[0], r[3]-r[1]
	if width < 0 {
		width += 360
	}
	beyond := 5 * margin / 111_000
	lat := r[1] + height/2 + (dice.Float64()-0.5)*(2*height+beyond)
	lat = min(max(lat, -90), 90)
	beyond /= max(math.Cos(lat*math.Pi/180), 0.01)
	lng := r[0] + width/2 + (dice.Float64()-0.5)*min(360, 2*width+beyond)
	return h3.LatLng{Lat: lat, Lng: math.Mod(lng+900, 360) - 180}
}

// randomPosition returns a random position on Earth.
func randomPosition(dice *rand.Rand) h3.LatLng {
	return h3.LatLng{Lat: math.Asin(2*dice.Float64()-1) * 180 / math.Pi, Lng: dice.Float64()*360 - 180}
}

// subjectOf returns the subject of a feature at a position.
func subjectOf(t *testing.T, p h3.LatLng, resolution int) string {
	t.Helper()
	cell, ok := geometry.Cell(p.Lng, p.Lat, resolution)
	if !ok {
		t.Fatalf("no cell at %v", p)
	}
	return "geo." + string(geometry.AppendCellTokens(nil, uint64(cell), resolution))
}

// matches reports whether a subject matches a filter whose only wildcard is a final >.
func matches(filter, subject string) bool {
	prefix, open := strings.CutSuffix(filter, ">")
	return filter == subject || open && strings.HasPrefix(subject, prefix)
}

// checkPosition checks the filters for a feature at a position: exactly one must match inside the region, at most one in the margin, and none beyond
// it. It reports whether a filter matched.
func checkPosition(t *testing.T, r region, c *area.Cover, p h3.LatLng, resolution int) (received bool) {
	t.Helper()
	subject, times := subjectOf(t, p, resolution), 0
	for _, f := range c.Filters {
		if matches(f, subject) {
			times++
		}
	}
	switch inside := r.contains(p); {
	case times > 1:
		t.Errorf("%v: %s is matched by %d filters", r, subject, times)
	case inside && times == 0:
		t.Errorf("%v: the position %v is inside, but no filter matches %s", r, p, subject)
	case !inside && times > 0 && r.distance(p) > c.Margin:
		t.Errorf("%v: the position %v is %.0f m away and the margin is %.0f m, but a filter matches %s", r, p, r.distance(p), c.Margin, subject)
	}
	return times > 0
}

func TestFiltersMatchTheAreaAndNothingBeyondTheMargin(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	for name, r := range difficultRegions() {
		t.Run(name, func(t *testing.T) {
			for _, resolution := range []int{8, 5} {
				c := r.cover(t, resolution, 0)
				if c.Resolution != resolution {
					t.Errorf("the cells have resolution %d, want %d; %d filters", c.Resolution, resolution, len(c.Filters))
				}
				for range 300 {
					checkPosition(t, r, c, randomNear(dice, r, c.Margin), resolution)
				}
				if !checkPosition(t, r, c, h3.LatLng{Lat: r[1], Lng: r[0]}, resolution) {
					t.Error("no filter matches the south-west corner")
				}
			}
		})
	}
}

// TestFiltersMatchRandomAreas has areas anywhere on Earth, of many sizes, and with different limits on the number of filters.
func TestFiltersMatchRandomAreas(t *testing.T) {
	dice := rand.New(rand.NewPCG(3, 4))
	inside, around, outside := 0, 0, 0
	for range 60 {
		at, size := randomPosition(dice), math.Pow(10, dice.Float64()*6-5) // degrees: a metre to a thousand kilometres
		r := region{at.Lng, at.Lat, math.Mod(at.Lng+size*4*dice.Float64()+540, 360) - 180, min(90, at.Lat+size*dice.Float64())}
		resolution, most := 3+dice.IntN(10), 12<<dice.IntN(6)
		c := r.cover(t, resolution, most)
		if cells := len(c.Filters) - 1; cells == 0 || cells > most {
			t.Errorf("%v: %d filters for cells, at most %d are allowed", r, cells, most)
		}
		for range 150 {
			p := randomNear(dice, r, c.Margin)
			switch received := checkPosition(t, r, c, p, resolution); {
			case r.contains(p):
				inside++
			case received:
				around++
			default:
				outside++
			}
		}
	}
	if min(inside, around, outside) < 200 {
		t.Errorf("%d positions inside, %d in the margin and %d outside: want 200 of each for a meaningful test", inside, around, outside)
	}
}

// TestMarginIsAsDocumented checks the largest margins, which docs/maps.md states.
func TestMarginIsAsDocumented(t *testing.T) {
	for r, most := range map[region]float64{{71.8811, -24.3317, 71.8811, -24.3317}: 1600, {0, 90, 0, 90}: 2400} {
		if c := r.cover(t, 8, 0); c.Margin > most || c.Margin < 0.95*most {
			t.Errorf("%v: the margin is %.0f m, the documented one %.0f m", r, c.Margin, most)
		}
	}
}

func TestFiltersFollowTheSubjectTemplate(t *testing.T) {
	a, err := area.Box(13.405, 52.525, 13.405, 52.525)
	if err != nil {
		t.Fatal(err)
	}
	for subject, want := range map[string]string{
		"geo.{collection}.{event_type}.{h3}": "geo.*.*.15.4.3.5.2.2.1.1.0",
		"geo.parcels.*.{h3}":                 "geo.parcels.*.15.4.3.5.2.2.1.1.0",
		"{h3}.{feature_id}":                  "15.4.3.5.2.2.1.1.0.>",
		"p{partition:8}.{h3}.{x}.end":        "*.15.4.3.5.2.2.1.1.0.*.end",
	} {
		c, err := a.Cover(area.Options{Subject: subject, Resolution: 8})
		if err != nil || !strings.Contains(fmt.Sprint(c.Filters), want) {
			t.Errorf("%s: filters %v (%v), want %s", subject, c, err, want)
		}
	}
	world, err := area.Box(-180, -90, 180, 90)
	if err != nil {
		t.Fatal(err)
	}
	c, err := world.Cover(area.Options{Subject: "{h3}.end", Resolution: 2})
	if err != nil || len(c.Filters) != 123 || c.Filters[122] != "$all.*.*.end" || c.Filters[7] != "7.*.*.end" {
		t.Errorf("the world: %v, %v", c, err)
	}
}

func TestInvalidAreasAndOptionsAreRefused(t *testing.T) {
	world, err := area.Box(-180, -90, 180, 90)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		want string
		err  error
	}{
		{"south 2 is above north 1", errOf(area.Box(0, 2, 1, 1))},
		{"151 is no latitude", errOf(area.Box(-33, 151, -32, 152))},
		{"1.492237e+06 is no longitude", errOf(area.Box(1492237, 0, 1492238, 1))},
		{"NaN is no longitude", errOf(area.Box(math.NaN(), 0, 0, 1))},
		{"wider than the world", errOf(area.Box(-181, 0, 181, 1))},
		{"it has no {h3} token", errOf(world.Cover(area.Options{Subject: "geo.{feature_id}", Resolution: 8}))},
		{"occurs twice", errOf(world.Cover(area.Options{Subject: "{h3}.{h3}", Resolution: 8}))},
		{`"" is not a valid token`, errOf(world.Cover(area.Options{Subject: "geo..{h3}", Resolution: 8}))},
		{"resolution 16: want 0 to 15", errOf(world.Cover(area.Options{Subject: "{h3}", Resolution: 16}))},
		{"it takes 122 filters, and at most 100 are allowed", errOf(world.Cover(area.Options{Subject: "{h3}", Resolution: 8, Max: 100}))},
	} {
		if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("error %v, want %s", c.err, c.want)
		}
	}
}

// errOf returns the error of a call with two results.
func errOf[T any](_ T, err error) error { return err }

func mustH3[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestAFollowerOfATableAlsoGetsItsMarkers(t *testing.T) {
	a, err := area.Box(13.405, 52.525, 13.405, 52.525)
	if err != nil {
		t.Fatal(err)
	}
	for template, want := range map[string]string{"": "geo.acme.$all.*.end", "geo.{column:tenant}.{h3}.end": "geo.*.$all.*.end"} {
		c, err := a.Cover(area.Options{Subject: "geo.acme.{h3}.end", Resolution: 1, Markers: true, MarkerSubject: template})
		if err != nil || !slices.Contains(c.Filters, want) || !slices.Contains(c.Filters, "geo.acme.15.4.end") {
			t.Errorf("%q: got %v, %v", template, c, err)
		}
	}
}

func TestAFollowerOfAnOutboxGetsTheDeletionsWithoutAPlaceOfItsTenantOnly(t *testing.T) {
	a, err := area.Box(13.405, 52.525, 13.405, 52.525)
	if err != nil {
		t.Fatal(err)
	}
	c, err := a.Cover(area.Options{Subject: "geo.acme.{h3}.end", Resolution: 1, MarkerSubject: "geo.{column:tenant}.{h3}.end"})
	if err != nil || c.Filters[len(c.Filters)-1] != "geo.acme.$all.*.end" {
		t.Errorf("got %v, %v", c, err)
	}
}
