package geometry

import (
	"fmt"
	"math"
)

// Encode fills f with the published form of a geometry. ewkb is in EPSG:4326 or has no SRID, as ST_AsEWKB(ST_Transform(geom, 4326))
// returns it; curves must be converted with ST_CurveToLine first. Encode sets Status to ok, empty, unsupported, invalid_coordinates
// or omitted_too_large, and sets JSON, BBox, Bent and the point if there are any. It does not change the other fields.
//
// An error wraps ErrMalformed or reports a wrong SRID; Status is then unsupported. Encode never panics, and its allocations are
// bounded by the length of ewkb, and by mostAdded.
func Encode(f *Feature, ewkb []byte, o Options) error {
	f.Status, f.JSON = StatusUnsupported, nil
	f.Bent = false
	f.BBox, f.HasBBox = [4]float64{}, false
	f.Lon, f.Lat, f.HasPoint = 0, 0, false

	status, err := f.shape.decode(ewkb)
	if err != nil {
		return fmt.Errorf("encode geometry: %w", err)
	}
	if srid := f.shape.srid; srid != 0 && srid != 4326 {
		return fmt.Errorf("encode geometry: SRID %d: want 4326", srid)
	}
	switch {
	case status != StatusOK:
		f.Status = status
	case f.shape.wellFormed():
		f.shape.dropUnknownHeights()
		bends := o.GreatCircles && f.shape.hasLongEdge()
		if !f.publish(o) {
			break
		}
		f.locate(o.Point)
		if bends {
			f.bend(ewkb, o)
		}
	}
	return nil
}

// publish fills f from its shape, which it may change, except for the point. It reports whether the shape is on Earth.
func (f *Feature) publish(o Options) bool {
	box, ok := f.shape.settle()
	if !ok {
		f.Status, f.JSON = StatusInvalidCoordinates, nil
		return false
	}
	f.Status, f.BBox, f.HasBBox = StatusOK, box, true
	w := writer{buf: f.json[:0], limit: o.MaxBytes}
	if w.geometry(&f.shape) {
		f.JSON = w.buf
	} else {
		f.Status, f.JSON = StatusOmittedTooLarge, nil
	}
	f.json = w.buf
	return true
}

// bend publishes ewkb again, with great circles as its edges.
func (f *Feature) bend(ewkb []byte, o Options) {
	_, _ = f.shape.decode(ewkb) // it was read before
	f.shape.dropUnknownHeights()
	f.Bent = true
	if f.shape.followGreatCircles() {
		f.publish(o)
	} else {
		f.Status, f.JSON = StatusOmittedTooLarge, nil
	}
}

// locate sets the routing point. The centroid of a self-intersecting shape may lie off the Earth; then a point on the shape is used.
func (f *Feature) locate(mode PointMode) {
	f.HasPoint = true
	if mode == Centroid {
		f.shape.unroll(f.BBox[0], f.BBox[2])
		f.Lon, f.Lat = f.shape.centroid()
	}
	if mode != Centroid || !(math.Abs(f.Lon) <= maxLon && math.Abs(f.Lat) <= 90) {
		f.Lon, f.Lat, f.cross = f.shape.surface(f.cross)
	}
	if math.Abs(f.Lon) > 180 {
		f.Lon = math.Remainder(f.Lon, 360)
	}
}
