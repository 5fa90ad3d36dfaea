// Package geometry converts a PostGIS geometry, as EWKB in EPSG:4326, into the parts of a message: RFC 7946 GeoJSON, a bounding
// box, and the routing point with its H3 cell and subject tokens.
//
// All types are encoded, with or without Z, except curves: PostGIS must convert them to lines first. Collections are flattened,
// and become a multi geometry if their parts are of one kind. Polyhedral surfaces and TINs become multi polygons. A shape that
// crosses the antimeridian is cut there, and an edge longer than 180 degrees is taken to run the short way round.
//
// A geometry without a valid GeoJSON form, such as a line of one position, gets StatusUnsupported and is not published.
package geometry

// Status describes the geometry of a message, or why it is absent. It is empty if the geometry was not looked up: at most the place is
// known then (see Locate).
type Status string

// The values of Status.
const (
	StatusOK    Status = "ok"
	StatusNewer Status = "newer" // of a later version than the event
	StatusStale Status = "stale" // of an earlier version than the event

	StatusMissing Status = "missing" // the feature's row is gone
	StatusNull    Status = "null"    // the row has no geometry
	StatusEmpty   Status = "empty"   // the geometry has no position

	StatusOmittedTooLarge    Status = "omitted_too_large"
	StatusUnsupported        Status = "unsupported"
	StatusInvalidCoordinates Status = "invalid_coordinates" // a longitude or latitude is not finite, or not on Earth
)

// PointMode selects the point by which a feature is routed.
type PointMode uint8

// The values of PointMode.
const (
	Surface  PointMode = iota // a point on the feature, as ST_PointOnSurface returns it
	Centroid                  // the planar centroid, as ST_Centroid returns it; it may lie outside the feature
)

// Options configure Encode.
type Options struct {
	Point PointMode
	// MaxBytes is the maximum length of the GeoJSON. A longer one is omitted with StatusOmittedTooLarge; the bounding box and
	// point are still published. Zero or less means no limit.
	MaxBytes int
	// GreatCircles means that edges are great circles, as in a geography. Long ones then get further positions, because those of GeoJSON are
	// straight. The routing point stays that of the stored positions, as in tidegate.previous_place.
	GreatCircles bool
}

// Feature is the published form of a feature's geometry. It is made for reuse: its slices are valid until the next Encode or Reset.
type Feature struct {
	Status Status

	// JSON is an RFC 7946 geometry object, or nil if none is published.
	JSON []byte

	// BBox is west, south, east, north in degrees, at full precision. AppendNumber rounds it like the coordinates in JSON.
	BBox    [4]float64
	HasBBox bool

	// Lon and Lat are the routing point in degrees, computed at full precision from the published geometry: but see Options.GreatCircles.
	Lon, Lat float64
	HasPoint bool

	// Bent means that long edges follow great circles, so the published shape is not the stored one.
	Bent bool

	// Valid is the result of ST_IsValid.
	Valid    bool
	HasValid bool

	// Version is the version of the feature's row as text, or nil if the row is missing.
	Version []byte

	// SourceSRID is the SRID of the stored geometry; 0 means unknown.
	SourceSRID int32

	// Previous is the feature's state before the event, if it is known and different. Encode does not change it.
	Previous *Feature

	shape shape
	json  []byte
	cross []float64 // crossings of the scan line, reused
}

// keepBytes is the largest buffer that a Feature keeps for reuse. Without this limit, a few huge coastlines would make every
// pooled Feature huge.
const keepBytes = 64 << 10

// Reset clears f, and keeps its buffers unless they are larger than keepBytes.
func (f *Feature) Reset() {
	f.shape.trim()
	if cap(f.json) > keepBytes {
		f.json = nil
	}
	if cap(f.cross)*8 > keepBytes {
		f.cross = nil
	}
	*f = Feature{shape: f.shape, json: f.json, cross: f.cross}
}
