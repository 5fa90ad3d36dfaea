//go:build cgo

package area

import (
	"errors"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/uber/h3-go/v4"
)

// wavyRing returns a surface with so many edges.
func wavyRing(centre position, radius float64, edges int) shape {
	var ring []position
	for i := range edges {
		angle := 2 * math.Pi * float64(i) / float64(edges)
		r := radius * (1 + 0.3*math.Sin(17*angle))
		ring = append(ring, position{centre.lon + r*math.Cos(angle), centre.lat + r*math.Sin(angle)})
	}
	s := shape{filled: true}
	s.addLine(append(ring, ring[0]))
	return s
}

func TestIndexAgreesWithAScanOfAllEdges(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	anywhere := func() position { return position{160 + 40*random.Float64(), 40 * random.Float64()} }
	shapes := []shape{wavyRing(position{180, 20}, 8, 2000)}
	for range 200 {
		s := wavyRing(anywhere(), 2*random.Float64(), 3+random.IntN(200))
		s.filled = random.IntN(3) > 0
		shapes = append(shapes, s)
	}

	x := newIndex(shapes, math.MaxInt64)
	seen := map[relation]int{}
	for range 5000 {
		p, size := anywhere(), random.Float64()
		b := box{p.lon, p.lat, p.lon + size, p.lat + size}.turned(-360 * float64(random.IntN(2)))
		want := apart
		for _, s := range shapes {
			want = max(want, s.relate(b))
		}
		if got := x.relate(b); got != want {
			t.Fatalf("%v: relation %d, want %d", b, got, want)
		}
		seen[want]++
	}
	if len(seen) != 3 {
		t.Errorf("relations %v, want each", seen)
	}
}

// stepsOfWalk returns how many steps of the index a walk takes, which may take so many.
func stepsOfWalk(t *testing.T, s shape, steps int64) (int64, error) {
	t.Helper()
	base, err := h3.Res0Cells()
	if err != nil {
		t.Fatal(err)
	}
	w := &walk{area: newIndex([]shape{s}, steps), resolution: 5, left: math.MaxInt}
	for _, c := range base {
		if _, err := w.add(c); err != nil {
			return 0, err
		}
	}
	return steps - w.area.steps, nil
}

func TestWalkLooksOnlyAtNearbyEdges(t *testing.T) {
	const edges = 200_000
	if steps, err := stepsOfWalk(t, wavyRing(position{10, 50}, 4, edges), baseSteps); err != nil || steps > 5*edges {
		t.Errorf("%d steps for %d edges, error %v", steps, edges, err)
	}
}

func TestWalkEndsWithItsSteps(t *testing.T) {
	var s shape
	for range 10_000 {
		s.line(position{0, 0}, position{9, 9})
	}
	if _, err := stepsOfWalk(t, s, 100_000); !errors.Is(err, errTangled) {
		t.Errorf("error %v, want %v", err, errTangled)
	}
}
