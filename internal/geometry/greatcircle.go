package geometry

import "math"

const (
	// flatEnough limits an edge that is drawn straight: its span of longitude times its larger span, in degrees. It then stays within
	// about 150 m of its great circle.
	flatEnough = 0.25
	// shortestEdge is the chord, in radii of the Earth, below which no edge is divided. At a pole, even such an edge spans many degrees.
	shortestEdge = 100 / 6371e3
	// mostAdded limits the positions that one shape may gain. Their GeoJSON takes some megabytes.
	mostAdded = 1 << 17
)

// isLong reports whether the great circle between two positions may be far from the straight line.
func isLong(a, b []float64) bool {
	lon := math.Abs(b[0] - a[0])
	if lon > 180 {
		lon = math.Abs(math.Remainder(lon, 360))
	}
	return lon*max(lon, math.Abs(b[1]-a[1])) > flatEnough
}

// hasLongEdge reports whether followGreatCircles may change s.
func (s *shape) hasLongEdge() bool {
	for l := range s.lines {
		line := s.line(l)
		for i := s.stride; i < len(line); i += s.stride {
			if isLong(line[i-s.stride:], line[i:]) {
				return true
			}
		}
	}
	return false
}

// followGreatCircles adds positions to long edges, and keeps all that s has. It reports false if it would need more than mostAdded, and
// s is then unusable.
func (s *shape) followGreatCircles() bool {
	stored, start := s.coords, 0
	most := len(stored) + mostAdded*s.stride
	s.coords = make([]float64, 0, 2*len(stored))
	for l, end := range s.lines {
		s.coords = append(s.coords, stored[start:start+s.stride]...)
		for i := start + s.stride; i < end; i += s.stride {
			s.coords = appendArc(s.coords, stored[i-s.stride:i], stored[i:i+s.stride])
			if len(s.coords)+len(stored)-i > most {
				return false
			}
		}
		s.lines[l], start = len(s.coords), end
	}
	return true
}

// appendArc appends the positions of the great circle after a, up to and including b. Antipodes have no one great circle, so their edge stays.
func appendArc(dst, a, b []float64) []float64 {
	if !isLong(a, b) {
		return append(dst, b...)
	}
	ax, ay, az := onSphere(a)
	bx, by, bz := onSphere(b)
	x, y, z := ax+bx, ay+by, az+bz
	if length(ax-bx, ay-by, az-bz) < shortestEdge || length(x, y, z) < shortestEdge {
		return append(dst, b...)
	}

	middle := [3]float64{math.Atan2(y, x) * 180 / math.Pi, math.Atan2(z, math.Hypot(x, y)) * 180 / math.Pi}
	if math.Abs(a[0]) > 180 || math.Abs(b[0]) > 180 { // they are not normalised yet
		middle[0] = a[0] + math.Remainder(middle[0]-a[0], 360)
	}
	if len(a) > 2 {
		middle[2] = a[2]/2 + b[2]/2
	}
	return appendArc(appendArc(dst, a, middle[:len(a)]), middle[:len(a)], b)
}

// onSphere returns a position as a vector of length 1.
func onSphere(p []float64) (x, y, z float64) {
	sinLon, cosLon := math.Sincos(p[0] * math.Pi / 180)
	sinLat, cosLat := math.Sincos(p[1] * math.Pi / 180)
	return cosLat * cosLon, cosLat * sinLon, sinLat
}

func length(x, y, z float64) float64 { return math.Sqrt(x*x + y*y + z*z) }
