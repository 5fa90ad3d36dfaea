package geometry

import (
	"fmt"
	"math"
)

// Encode fills f with the published form of a geometry. ewkb is in EPSG:4326 or has no SRID, as ST_AsEWKB(ST_Transform(geom, 4326))
// returns it; curves must be converted with ST_CurveToLine first. Encode sets Status to ok, empty, unsupported, invalid_coordinates
// or omitted_too_large, and sets JSON, BBox and the point if there are any. It does not change the other fields.
//
// An error wraps ErrMalformed or reports a wrong SRID; Status is then unsupported. Encode never panics, and its allocations are
// bounded by the length of ewkb.
func Encode(f *Feature, ewkb []byte, o Options) error {
	f.Status, f.JSON = StatusUnsupported, nil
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
		f.publish(o)
	}
	return nil
}

// publish fills f from its shape, which it may change.
func (f *Feature) publish(o Options) {
	box, ok := f.shape.settle()
	if !ok {
		f.Status = StatusInvalidCoordinates
		return
	}
	f.Status, f.BBox, f.HasBBox = StatusOK, box, true
	w := writer{buf: f.json[:0], limit: o.MaxBytes}
	if w.geometry(&f.shape) {
		f.JSON = w.buf
	} else {
		f.Status = StatusOmittedTooLarge
	}
	f.json = w.buf
	f.locate(o.Point)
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
