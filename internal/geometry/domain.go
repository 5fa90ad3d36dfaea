package geometry

import "math"

// maxLon is the largest absolute longitude that is normalised into -180 to 180: one turn beyond 180. Larger values are most likely
// metres.
const maxLon = 180 + 360

// slack is the rounding error, in degrees, by which a transformation may miss a pole or the antimeridian.
const slack = 1e-9

// settle normalises all longitudes into -180 to 180, cuts the shape if it crosses the antimeridian, and returns the bounding box.
// It reports false if a longitude or latitude is not finite, or a position is not on Earth.
func (s *shape) settle() (box [4]float64, ok bool) {
	box = [4]float64{math.Inf(1), math.Inf(1), math.Inf(-1), math.Inf(-1)}
	whole := true
	for i := range s.parts {
		part := s.partCoords(i)
		west, south, east, north := extent(part, s.stride)
		inRange := west >= -maxLon && south >= -90-slack && east <= maxLon && north <= 90+slack
		if !inRange {
			return box, false
		}
		if west < -180 || south < -90 || east > 180 || north > 90 {
			clamp(part, s.stride)
			turn(part, s.stride)
			west, south, east, north = extent(part, s.stride)
		}
		whole = whole && west >= -180 && east <= 180 && (east-west <= 180 || !s.crosses(i))
		box = [4]float64{min(box[0], west), min(box[1], south), max(box[2], east), max(box[3], north)}
	}
	if !whole {
		s.cut()
		box[0], box[1], box[2], box[3] = extent(s.coords, s.stride)
	}
	if box[2]-box[0] > 180 && len(s.parts) > 1 {
		box[0], box[2] = s.narrowest(box[0], box[2])
	}
	return box, true
}

// extent returns the smallest and largest longitude and latitude. A NaN in coords yields NaN.
func extent(coords []float64, stride int) (west, south, east, north float64) {
	west, east = extremes(coords, stride)
	south, north = extremes(coords[1:], stride)
	return west, south, east, north
}

// extremes returns the smallest and the largest of every stride-th value. A NaN among them yields NaN.
func extremes(values []float64, stride int) (least, most float64) {
	least, most = values[0], values[0]
	for i := stride; i < len(values); i += stride {
		switch v := values[i]; { // min and max of floats are slow
		case v < least:
			least = v
		case v > most:
			most = v
		case math.IsNaN(v):
			return v, v
		}
	}
	return least, most
}

// dropUnknownHeights leaves out all heights if one is not finite. A desktop GIS writes NaN for an unknown height, and GeoJSON has no form for it.
func (s *shape) dropUnknownHeights() {
	if finiteZ(s.coords, s.stride) {
		return
	}
	n := len(s.coords) / s.stride
	for i := range n {
		s.coords[2*i], s.coords[2*i+1] = s.coords[s.stride*i], s.coords[s.stride*i+1]
	}
	for i := range s.lines {
		s.lines[i] = s.lines[i] / s.stride * 2
	}
	s.coords, s.stride = s.coords[:2*n], 2
}

func finiteZ(coords []float64, stride int) bool {
	for i := 2; stride > 2 && i < len(coords); i += stride {
		if math.IsNaN(coords[i]) || math.IsInf(coords[i], 0) {
			return false
		}
	}
	return true
}

// clamp corrects positions that rounding has moved beyond a pole or the antimeridian.
func clamp(coords []float64, stride int) {
	for i := 0; i < len(coords); i += stride {
		if over := math.Abs(coords[i]) - 180; over > 0 && over <= slack {
			coords[i] = math.Copysign(180, coords[i])
		}
		coords[i+1] = max(-90, min(90, coords[i+1]))
	}
}

// turn shifts a part by a full turn if that moves all of it into -180 to 180.
func turn(coords []float64, stride int) {
	west, _, east, _ := extent(coords, stride)
	by := 0.0
	switch {
	case east > 180 && west >= 180:
		by = -360
	case west < -180 && east <= -180:
		by = 360
	}
	for i := 0; by != 0 && i < len(coords); i += stride {
		coords[i] += by
	}
}
