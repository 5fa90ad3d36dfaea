package geometry

import (
	"math"
	"slices"
)

func onPole(lat float64) bool { return 90-math.Abs(lat) <= slack }

// winding returns the turns that a line makes around a pole if each edge runs the short way round, and the number of edges that are
// longer than 180 degrees as they are written.
func winding(line []float64, stride int) (around, long int) {
	for i := stride; i < len(line); i += stride {
		if span := line[i-stride] - line[i]; math.Abs(span) > 180 {
			around += int(math.Round(span / 360))
			long++
		}
	}
	return around, long
}

// drawnFlat reports whether the only long edge of a ring runs across the map, as in the usual shapes of Antarctica and the Arctic
// Ocean. Such an edge touches a pole, or connects two sides that run along the left and the right border of the map.
func drawnFlat(ring []float64, stride int) bool {
	if _, long := winding(ring, stride); long != 1 || !closed(ring, stride) {
		return false
	}
	a, b := 0, stride
	for math.Abs(ring[a]-ring[b]) <= 180 {
		a, b = b, b+stride
	}
	const across = 358 // degrees; data often ends a little before the border
	return onPole(ring[a+1]) || onPole(ring[b+1]) ||
		math.Abs(ring[a]-ring[b]) >= across && rise(ring, stride, a, -stride)*rise(ring, stride, b, stride) > 0
}

// rise returns the difference in latitude from a position of a ring to the next other one, if the edge between them runs along a
// meridian. Otherwise it returns 0. from and step count ordinates.
func rise(ring []float64, stride, from, step int) float64 {
	n := len(ring) - stride
	for i := range n / stride {
		to := (from + n + (i+1)*step) % n
		switch lon, lat := ring[to]-ring[from], ring[to+1]-ring[from+1]; {
		case math.Abs(lon) < math.Abs(lat)/100:
			return lat
		case lon != 0:
			return 0
		}
	}
	return 0
}

// alongPole returns the ring with its way along a pole spelled out in short edges, if it would otherwise go around a pole that it
// touches. On a pole, the short way round has no meaning: the ring returns there as far as it has come.
func alongPole(ring []float64, stride int) []float64 {
	if around, _ := winding(ring, stride); around == 0 || !jumps(ring, stride) {
		return ring
	}
	for i := stride; i < len(ring); i += stride {
		if !onPole(ring[i-stride+1]) || onPole(ring[i+1]) {
			continue
		}
		open := slices.Concat(ring[i:], ring[stride:i]) // begins after the pole, and ends on it
		n := len(open)
		for onPole(open[n-stride+1]) {
			n -= stride
		}
		arrives, leaves := slices.Clone(open[n:n+stride]), slices.Clone(open[len(open)-stride:])
		if len(open) == n+stride { // a single position on the pole has an arbitrary longitude
			arrives[0], leaves[0] = open[n-stride], open[0]
		}
		open = slices.Concat(leaves, open[:n], arrives)
		around, _ := winding(open, stride)
		from := arrives[0] + 360*float64(around)
		for _, share := range [...]float64{1. / 3, 2. / 3} {
			arrives[0] = math.Remainder(from+share*(leaves[0]-from), 360)
			open = append(open, arrives...)
		}
		return append(open, leaves...)
	}
	return ring
}
