package geometry

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
)

// Place is where a feature was: a point on it and its bounding box, in any reference system.
type Place struct {
	SRID int // 0 means unknown
	X, Y float64
	Box  [4]float64 // smallest x and y, largest x and y
}

// ParsePlace parses a float8[] as PostgreSQL writes it: {srid,x,y,xmin,ymin,xmax,ymax}. It reports false for anything else, and for
// numbers that are not finite or not in order.
func ParsePlace(text []byte) (p Place, ok bool) {
	inner, begins := bytes.CutPrefix(text, []byte("{"))
	inner, ends := bytes.CutSuffix(inner, []byte("}"))
	var n [7]float64
	for i := range n {
		number, rest, more := bytes.Cut(inner, []byte(","))
		v, err := strconv.ParseFloat(string(number), 64)
		if err != nil || math.IsNaN(v) || math.IsInf(v, 0) || more != (i < len(n)-1) {
			return Place{}, false
		}
		n[i], inner = v, rest
	}
	p = Place{SRID: int(n[0]), X: n[1], Y: n[2], Box: [4]float64(n[3:])}
	enclosed := begins && ends
	validSRID := n[0] == float64(p.SRID) && p.SRID >= 0
	validBox := p.Box[0] <= p.Box[2] && p.Box[1] <= p.Box[3]
	return p, enclosed && validSRID && validBox
}

// Locate sets f to a feature of which only the place is known. It reports false if the place is not on Earth. p must be in degrees.
func (f *Feature) Locate(p Place) bool {
	f.Reset()
	box := p.Box
	pointInRange := math.Abs(p.X) <= maxLon && math.Abs(p.Y) <= 90
	boxInRange := box[0] >= -maxLon && box[1] >= -90-slack && box[2] <= maxLon && box[3] <= 90+slack
	if !pointInRange || !boxInRange {
		return false
	}
	clamp(box[:], 2)
	turn(box[:], 2)
	switch {
	case box[2]-box[0] > 180: // it may reach across the antimeridian, on either side of the box
		box[0], box[2] = -180, 180
	case box[0] < -180:
		box[0] += 360
	case box[2] > 180:
		box[2] -= 360
	}
	f.Lon, f.Lat, f.HasPoint = p.X, p.Y, true
	f.BBox, f.HasBBox = box, true
	return true
}

// PointEWKT returns the point in the form that PostGIS reads.
func (p Place) PointEWKT() []byte {
	return fmt.Appendf(nil, "SRID=%d;POINT(%v %v)", p.SRID, p.X, p.Y)
}

// boxSteps is the number of positions on each side of a box. Its sides are not straight in another reference system.
const boxSteps = 8

// BoxEWKT returns the outline of the box in the form that PostGIS reads.
func (p Place) BoxEWKT() []byte {
	text := fmt.Appendf(nil, "SRID=%d;POLYGON((%v %v", p.SRID, p.Box[0], p.Box[1])
	corners := [...][2]float64{{p.Box[0], p.Box[1]}, {p.Box[2], p.Box[1]}, {p.Box[2], p.Box[3]}, {p.Box[0], p.Box[3]}, {p.Box[0], p.Box[1]}}
	for i, to := range corners[1:] {
		from := corners[i]
		for step := 1.0; step <= boxSteps; step++ {
			share := step / boxSteps
			text = fmt.Appendf(text, ",%v %v", from[0]*(1-share)+to[0]*share, from[1]*(1-share)+to[1]*share)
		}
	}
	return append(text, "))"...)
}
