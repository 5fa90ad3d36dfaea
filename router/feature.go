package router

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// maxFeatureValue is the length in bytes of the longest routing key or schema version. As JSON, a text can be six times as long. The other
// values of the row are also in headers, which have the same limit.
const maxFeatureValue = event.MaxHeaderBlock

// checkFeatureValues returns an error if a value that only the body of a feature holds is too long.
func (r *Route) checkFeatureValues(ev *event.Event) error {
	if size := max(len(ev.RoutingKey), len(ev.PreviousKey), len(ev.SchemaVersion)); size > maxFeatureValue {
		return r.poison(ev, "", fmt.Sprintf("its routing key, previous routing key or schema version has %d bytes: at most %d are allowed", size, maxFeatureValue))
	}
	return nil
}

// appendFeature appends the body of a feature's message: a JSON object with its members in a fixed order.
//
// feature_id is always a string, and a composite key is a PostgreSQL array. geometry_version is null if the feature's row is gone.
// occurred_at is the row's created_at. For a layer it is the commit time, or null in a snapshot, and both versions are null.
// With geometry: none, the members that describe the geometry are absent.
func (r *Route) appendFeature(dst []byte, ev *event.Event, action []byte, g *geometry.Feature) []byte {
	dst = appendScalar(append(dst, `{"schema_version":`...), ev.SchemaVersion)
	dst = appendString(append(dst, `,"action":`...), action)
	dst = appendString(append(dst, `,"feature_id":`...), ev.AggregateID)
	dst = appendScalar(append(dst, `,"event_version":`...), ev.Version)
	dst = append(dst, `,"geometry_version":`...)
	if g != nil {
		dst = appendScalar(dst, g.Version)
	} else {
		dst = append(dst, "null"...)
	}
	dst = appendRoutingKey(append(dst, ','), r.key)
	dst = append(dst, `,"crs":"EPSG:4326"`...)
	if g != nil && g.Status != "" {
		dst = appendGeometry(dst, g)
	} else {
		dst = append(dst, `,"geometry":null`...)
	}
	dst = append(dst, `,"occurred_at":`...)
	if ev.CreatedAt.IsZero() {
		dst = append(dst, "null"...)
	} else {
		dst = append(r.created.append(append(dst, '"'), ev.CreatedAt), '"')
	}
	dst = r.appendValues(dst, ev, g)
	return append(r.appendTiles(dst, g), '}')
}

// appendValues appends the key and properties of a change, and the member "previous" of a change or a feature. dst must end within an
// object, after a member. The payload of a change is a list of members without braces. g may be nil.
func (r *Route) appendValues(dst []byte, ev *event.Event, g *geometry.Feature) []byte {
	var properties []byte
	if r.config.Table.Changes && !r.marker {
		dst = append(dst, ',')
		dst = append(dst, ev.Payload...)
		properties = ev.Column(previousProperties)
	}
	moved := g != nil && g.Previous != nil && !r.stayed(g)
	if !moved && properties == nil {
		return dst
	}
	dst = append(dst, `,"previous":{`...)
	if moved {
		dst = appendRoutingKey(dst, r.before.key)
		dst = appendBBox(dst, g.Previous)
		dst = appendShape(dst, g.Previous)
		dst = append(dst, ',')
	}
	if properties != nil {
		dst = append(dst, `"properties":`...)
		dst = append(dst, properties...)
		dst = append(dst, ',')
	}
	// The brace replaces the last comma.
	return append(dst[:len(dst)-1], '}')
}

// stayed reports whether the feature is where it was, if nothing but its previous place is known.
func (r *Route) stayed(g *geometry.Feature) bool {
	if g.Previous.Status != "" {
		return false
	}
	return g.HasBBox && g.BBox == g.Previous.BBox && bytes.Equal(r.key, r.before.key)
}

// appendRoutingKey appends the member "routing_key".
func appendRoutingKey(dst, key []byte) []byte {
	dst = append(dst, `"routing_key":`...)
	if len(key) == 0 {
		return append(dst, "null"...)
	}
	return appendString(dst, key)
}

// appendTiles appends the member "tiles", an array of [zoom, column, row]. It covers where the feature is and where it
// was. If neither is known, nothing is appended.
func (r *Route) appendTiles(dst []byte, g *geometry.Feature) []byte {
	if len(r.config.Tiles.Zooms) == 0 {
		return dst
	}
	boxes := make([][4]float64, 0, 2)
	for ; g != nil; g = g.Previous {
		if g.HasBBox {
			boxes = append(boxes, g.BBox)
		}
	}
	if len(boxes) == 0 {
		return dst
	}
	r.tiles = geometry.AppendTiles(r.tiles[:0], r.config.Tiles.Zooms, r.config.Tiles.Max, r.config.TileBuffer, boxes...)
	dst = append(dst, `,"tiles":`...)
	before := byte('[')
	for _, tile := range r.tiles {
		dst = strconv.AppendInt(append(dst, before, '['), int64(tile.Z), 10)
		dst = strconv.AppendInt(append(dst, ','), int64(tile.X), 10)
		dst = strconv.AppendInt(append(dst, ','), int64(tile.Y), 10)
		dst = append(dst, ']')
		before = ','
	}
	return append(dst, ']')
}

func appendShape(dst []byte, g *geometry.Feature) []byte {
	dst = append(dst, `,"geometry":`...)
	if g.JSON == nil {
		return append(dst, "null"...)
	}
	return append(dst, g.JSON...)
}

// appendBBox appends the member "bbox", if there is a bounding box.
func appendBBox(dst []byte, g *geometry.Feature) []byte {
	if !g.HasBBox {
		return dst
	}
	dst = append(dst, `,"bbox":`...)
	for i, v := range g.BBox {
		dst = append(dst, "[,,,"[i])
		dst = geometry.AppendNumber(dst, v)
	}
	return append(dst, ']')
}

// appendGeometry appends the members that describe the geometry.
func appendGeometry(dst []byte, g *geometry.Feature) []byte {
	dst = appendShape(dst, g)
	dst = appendBBox(dst, g)
	dst = appendString(append(dst, `,"geometry_status":`...), []byte(g.Status))
	if g.HasValid && (g.JSON != nil || g.HasBBox) {
		dst = append(dst, `,"valid":`...)
		dst = strconv.AppendBool(dst, g.Valid)
	}
	dst = append(dst, `,"source_srid":`...)
	if g.SourceSRID == 0 {
		return append(dst, "null"...)
	}
	return strconv.AppendInt(dst, int64(g.SourceSRID), 10)
}
