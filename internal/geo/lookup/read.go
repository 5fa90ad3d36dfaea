package lookup

import (
	"bytes"
	"encoding/binary"
	"math"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/process/buffers"
)

// fill sets r's Feature from one row of the answer. values is indexed by the col constants, with nil for NULL, and is not kept. Unless the
// row is Given, fill also sets r.Values.
func fill(r *Row, values [][]byte) {
	f := r.Feature
	version := f.Version[:0] // its memory is reused
	f.Reset()
	r.SQLState, r.geography = "", isTrue(values[colGeography])
	if !r.Given {
		r.Values = bytes.Clone(values[colValues])
	}

	switch {
	case values[colFound] == nil:
		f.Status = geometry.StatusMissing
		return
	case values[colSRID] == nil:
		f.Status = geometry.StatusNull
	case isTrue(values[colBig]):
		fillBig(f, values)
	case values[colEWKB] == nil:
		f.Status = geometry.StatusUnsupported
	default:
		encode(r, values[colEWKB])
	}

	if srid := values[colSRID]; srid != nil {
		f.SourceSRID = int32(binary.BigEndian.Uint32(srid))
	}
	if carriesGeometry(f.Status) && values[colValid] != nil {
		f.Valid, f.HasValid = isTrue(values[colValid]), true
	}

	v := values[colVersion]
	if r.Given {
		v = r.Version
	}
	if v != nil {
		f.Version = append(version, v...)
		compare(f, r.Version)
	}
}

// encoders holds features for their buffers, which are several times as large as the GeoJSON.
var encoders = sync.Pool{New: func() any { return new(geometry.Feature) }}

// encode fills r's Feature, which then holds no memory but its GeoJSON. If the encoder cannot read what PostGIS wrote, the kind of geometry is
// unsupported.
func encode(r *Row, ewkb []byte) {
	f, t := r.Feature, r.Table
	encoded, _ := encoders.Get().(*geometry.Feature)
	defer encoders.Put(encoded)
	if err := geometry.Encode(encoded, ewkb, geometry.Options{Point: t.Point, MaxBytes: t.MaxBytes, GreatCircles: r.geography}); err != nil {
		f.Status = geometry.StatusUnsupported
		return
	}

	r.json = nil
	if encoded.JSON != nil {
		r.json = append(buffers.Get(len(encoded.JSON)), encoded.JSON...)
	}
	f.Status, f.JSON = encoded.Status, r.json
	f.Bent = encoded.Bent
	f.BBox, f.HasBBox = encoded.BBox, encoded.HasBBox
	f.Lon, f.Lat, f.HasPoint = encoded.Lon, encoded.Lat, encoded.HasPoint
}

// compare sets the status if the feature's version is not that of the event. A status other than ok stays.
func compare(f *geometry.Feature, wanted []byte) {
	if wanted == nil || f.Status != geometry.StatusOK || bytes.Equal(f.Version, wanted) {
		return
	}
	switch c := compareVersions(f.Version, wanted); {
	case c > 0:
		f.Status = geometry.StatusNewer
	case c < 0:
		f.Status = geometry.StatusStale
	}
}

// fillBig sets bbox and routing point as the server computed them, because a large geometry is not transferred. The values are
// west, south, east and north, then longitude and latitude of the point. Longitudes may be up to a full turn beyond 180. A bbox
// wider than half the world is left out: the geometry may go around a pole.
func fillBig(f *geometry.Feature, values [][]byte) {
	f.Status = geometry.StatusOmittedTooLarge
	if isTrue(values[colBroken]) {
		f.Status = geometry.StatusInvalidCoordinates
		return
	}
	var n [6]float64
	if read, err := binary.Decode(values[colPlace], binary.BigEndian, &n); err != nil || read != len(values[colPlace]) {
		return
	}
	west, south, east, north, lon, lat := n[0], n[1], n[2], n[3], n[4], n[5]
	inRange := south >= -90 && north <= 90 && west >= -maxLongitude && east <= maxLongitude // false for NaN
	switch {
	case !inRange:
		f.Status = geometry.StatusInvalidCoordinates
	case east-west <= 180:
		f.BBox, f.HasBBox = [4]float64{wrapLongitude(west), south, wrapLongitude(east), north}, true
		inBBox := lon >= west && lon <= east && lat >= south && lat <= north
		f.Lon, f.Lat, f.HasPoint = wrapLongitude(lon), lat, inBBox
	}
}

// maxLongitude is the largest valid longitude: a full turn beyond the antimeridian.
const maxLongitude = 180 + 360

// wrapLongitude normalizes a longitude to the range from -180 to 180.
func wrapLongitude(lon float64) float64 {
	if math.Abs(lon) > 180 {
		return math.Remainder(lon, 360)
	}
	return lon
}

// carriesGeometry reports whether the validity of the geometry is published for this status.
func carriesGeometry(s geometry.Status) bool {
	return s == geometry.StatusOK || s == geometry.StatusOmittedTooLarge
}

func isTrue(v []byte) bool { return len(v) == 1 && v[0] == 1 }
