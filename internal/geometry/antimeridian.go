package geometry

import (
	"cmp"
	"math"
)

// crosses reports whether a line of part i crosses the antimeridian.
func (s *shape) crosses(i int) bool {
	for l, end := s.part(i); l < end; l++ {
		if jumps(s.line(l), s.stride) {
			return true
		}
	}
	return false
}

// jumps reports whether the longitudes of a line jump at the seam of their range: -180, or 0 if they go up to 360. An edge longer
// than 180 degrees is taken to run the short way round. Positions on the seam show that the line was made with it in mind: if the
// line reaches the seam and leaves it in the same manner, it does not cross. Examples are a box around the world, and one half of
// a shape that was cut before.
func jumps(line []float64, stride int) bool {
	seam := -180.0
	if _, _, east, _ := extent(line, stride); east > 180 {
		seam = 0
	}
	onSeam := func(x float64) bool { return math.Abs(x-seam) <= slack || math.Abs(x-seam-360) <= slack }

	steps := len(line)/stride - 1
	n, first := steps+1, 0
	if closed(line, stride) {
		n = steps
		for first < n && onSeam(line[first*stride]) {
			first++
		}
	}

	odd := false // whether the number of jumps since the last position off the seam is odd
	px := line[first*stride]
	for i := 1; i <= steps; i++ {
		x := line[(first+i)%n*stride]
		if math.Abs(x-px) > 180 && !(onSeam(x) && onSeam(px)) {
			odd = !odd
		}
		if odd && !onSeam(x) {
			break
		}
		px = x
	}
	return odd && !drawnFlat(line, stride)
}

// place is a position with its longitude in -180 to 180. turns is the number of full turns that were removed from it.
type place struct {
	lon, lat, z float64
	turns       int
}

func (p place) unrolled() float64 { return p.lon + 360*float64(p.turns) }

// placeOf reads a position. A longitude within rounding error of the antimeridian is moved onto it.
func placeOf(position []float64) place {
	p := place{lon: position[0], lat: position[1]}
	if len(position) > 2 {
		p.z = position[2]
	}
	switch {
	case p.lon > 180:
		p.lon, p.turns = p.lon-360, 1
	case p.lon < -180:
		p.lon, p.turns = p.lon+360, -1
	}
	if 180-math.Abs(p.lon) <= slack {
		p.lon = math.Copysign(180, p.lon)
	}
	return p
}

// lineCutter cuts a line at the antimeridian into stretches that each lie within -180 to 180.
type lineCutter struct {
	stride    int
	ring      bool
	stretches [][]float64
	turns     int  // of the last stretch
	began     int  // the turns of the first stretch
	open      bool // whether the last stretch continues
}

// cutLine cuts a line at the antimeridian. Edges of a ring that lie on the antimeridian are omitted, and restored when the
// stretches are joined. around is the number of turns that a ring makes around a pole. It is positive eastwards. line must have at least
// two positions, and is not changed.
func cutLine(line []float64, stride int, ring bool) (stretches [][]float64, around int) {
	k := lineCutter{stride: stride, ring: ring}
	short := jumps(line, stride)
	first := placeOf(line[:stride])
	a, fromFirst := first, false
	for i := stride; i < len(line); i += stride {
		b := placeOf(line[i : i+stride])
		if short {
			b.turns = a.turns + int(math.Round((a.lon-b.lon)/360))
		}
		k.edge(a, b)
		if i == stride {
			fromFirst = k.open
		}
		a = b
	}
	if len(k.stretches) == 0 { // the whole ring lies on the antimeridian
		return cutLine(line, stride, false)
	}

	around = a.turns - first.turns
	last := len(k.stretches) - 1
	endsMeet := fromFirst && k.open && k.turns-around == k.began
	if ring && last > 0 && endsMeet { // the first stretch continues the last one
		k.stretches[last] = append(k.stretches[last], k.stretches[0][stride:]...)
		k.stretches = k.stretches[1:]
	}
	return k.stretches, around
}

// edge adds the edge from a to b, cut where it crosses the antimeridian.
func (c *lineCutter) edge(a, b place) {
	way := cmp.Compare(b.unrolled(), a.unrolled()) // 1 is east
	// from and to are the turns of the stretches in which the edge begins and ends. An end on the antimeridian belongs to the side
	// on which the edge runs: the edge from 180 east to 190 lies wholly in turn 1, as -180 to -170.
	from, to := a.turns, b.turns
	switch {
	case way != 0:
		if a.lon == float64(180*way) {
			from += way
		}
		if b.lon == float64(-180*way) {
			to -= way
		}
	case math.Abs(a.lon) == 180 && c.ring:
		c.open = false
		return
	case math.Abs(a.lon) == 180 && c.open:
		from, to = c.turns, c.turns
	default:
		to = from
	}

	if !c.open || c.turns != from {
		c.begin(a, from)
	}
	for c.turns != to {
		seam := place{lon: float64(180 * way), turns: c.turns}
		part := (seam.unrolled() - a.unrolled()) / (b.unrolled() - a.unrolled())
		seam.lat, seam.z = a.lat+part*(b.lat-a.lat), a.z+part*(b.z-a.z)
		c.add(seam)
		c.begin(seam, c.turns+way)
	}
	c.add(b)
}

// begin starts a new stretch at p.
func (c *lineCutter) begin(p place, turns int) {
	if len(c.stretches) == 0 {
		c.began = turns
	}
	c.stretches = append(c.stretches, nil)
	c.turns, c.open = turns, true
	c.add(p)
}

// add appends p to the last stretch, with the longitude that it has from there.
func (c *lineCutter) add(p place) {
	last := &c.stretches[len(c.stretches)-1]
	position := [3]float64{p.lon + 360*float64(p.turns-c.turns), p.lat, p.z}
	*last = append(*last, position[:c.stride]...)
}
