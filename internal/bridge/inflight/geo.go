package inflight

import (
	"bytes"
	"cmp"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// geo is what a row needs to look its geometries up. The embedded part is for the present one.
type geo struct {
	geoPart
	// limit replaces Features.MaxBytes unless it is 0: see Builder.renewLimit.
	limit int
	// previous is for the previous geometry or place, and previousBox for the box of that place. They are nil until first needed.
	previous, previousBox *geoPart
}

// geoPart is one look-up and its result.
type geoPart struct {
	feature geometry.Feature
	lookup  lookup.Row
}

// parts yields the parts that exist. g may be nil.
func (g *geo) parts(yield func(*geoPart) bool) {
	if g == nil {
		return
	}
	for _, part := range [...]*geoPart{&g.geoPart, g.previous, g.previousBox} {
		if part != nil && !yield(part) {
			return
		}
	}
}

// emptied returns p with an empty feature and no look-up, or a new part if p is nil.
func emptied(p *geoPart) *geoPart {
	if p == nil {
		p = new(geoPart)
	}
	p.feature.Reset()
	p.lookup = lookup.Row{}
	return p
}

// needsGeo reports whether the row's message describes where its feature is or was.
func (r *Row) needsGeo() bool { return r.Outbox.Features != nil || r.Event.PreviousPlace != nil }

// AddLookups appends the look-ups of the feature's geometry and, if it was different, of its previous one. The previous
// geometry is encoded as it was, or would have been, published. If the row has a previous place instead, it is looked up only if
// it has to be transformed.
//
// It resets the results of an earlier call. The caller has the batch looked up, and then calls FinishLookups.
func (r *Row) AddLookups(batch []*lookup.Row) []*lookup.Row {
	if !r.needsGeo() {
		return batch
	}
	if r.geo == nil {
		r.geo = new(geo)
	}
	r.geo.feature.Reset()
	r.geo.limit = 0
	r.geo.lookup = lookup.Row{
		Table: r.Outbox.Places, ID: r.Event.AggregateID, Version: r.Event.Version,
		XID: r.Event.XID, Commit: r.Event.Position.Commit, Feature: &r.geo.feature,
	}

	if r.isChange() {
		return r.addChangeLookups(batch)
	}
	if r.Geometry != nil {
		r.geo.lookup.Given = true
		r.geo.lookup.Geometry = r.Geometry.Geometry
		r.geo.lookup.Values = r.Geometry.Values
	}
	if r.Outbox.Features != nil {
		batch = append(batch, &r.geo.lookup)
	}

	switch {
	case r.Previous != nil:
		r.geo.previous = emptied(r.geo.previous)
		return append(batch, r.lookUpGiven(r.geo.previous, r.Previous.Geometry))
	case r.Event.PreviousPlace != nil:
		return r.addPlace(batch)
	}
	return batch
}

// lookUpGiven makes g the look-up of a geometry that is given. It waits for the same transaction as the row's own look-up.
func (r *Row) lookUpGiven(g *geoPart, text []byte) *lookup.Row {
	g.lookup = r.geo.lookup
	g.lookup.Values = nil
	g.lookup.Version = nil
	g.lookup.Given = true
	g.lookup.Geometry = text
	g.lookup.Feature = &g.feature
	return &g.lookup
}

// addPlace locates the previous place, or appends the look-ups of its shape, or of its point and its box. An invalid place is unknown.
func (r *Row) addPlace(batch []*lookup.Row) []*lookup.Row {
	point, box := emptied(r.geo.previous), emptied(r.geo.previousBox)
	r.geo.previous, r.geo.previousBox = point, box

	place, shape, ok := parsePrevious(r.Event.PreviousPlace, r.Outbox.Places.Point)
	switch {
	case !ok:
	case shape != nil:
		batch = append(batch, r.lookUpGiven(point, shape))
	case cmp.Or(place.SRID, r.Outbox.Places.AssumeSRID) == 4326:
		point.feature.Locate(place)
	default:
		batch = append(batch, r.lookUpGiven(point, place.PointEWKT()), r.lookUpGiven(box, place.BoxEWKT()))
	}
	return batch
}

// FinishLookups combines the results of the row's look-ups into the feature that its messages describe. It returns nil if the row needs no
// geometry and has no previous place.
//
// It clears r.Geometry and r.Previous, so call it once after AddLookups and the look-up. Only a change of a published table, which uses
// neither, may be finished again: see routeWithoutPrevious. The result points into the row's buffers. It is valid until the next
// AddLookups, or until Builder.takeBack or Pool.Put reuses them.
func (r *Row) FinishLookups() *geometry.Feature {
	if !r.needsGeo() {
		return nil
	}
	if r.isChange() {
		return r.changedFeature()
	}
	feature := &r.geo.feature
	if r.foundSuccessor() {
		feature.Reset()
		feature.Status = geometry.StatusMissing
		r.geo.lookup.Values, r.geo.lookup.Properties = nil, nil
	}
	switch {
	case r.Previous != nil:
		feature.Previous = r.lookedUpPrevious()
	case r.Event.PreviousPlace != nil:
		feature.Previous = r.finishPreviousPlace()
	}
	if r.hasProperties() {
		r.makeRoom(len(r.geo.lookup.Properties), 0)
	}
	r.Geometry, r.geo.lookup.Geometry = nil, nil
	return feature
}

// LookupSQLState returns the SQLSTATE with which PostgreSQL has failed to read the row's feature, or "". It is valid during Builder.Observe.
func (r *Row) LookupSQLState() string {
	if r.geo == nil {
		return ""
	}
	return r.geo.lookup.SQLState
}

// observe passes the geometry of a built row to Observe.
func (b *Builder) observe(r *Row) {
	if b.Observe != nil && r.Unpublishable == nil && r.Outbox.Features != nil {
		b.Observe(r, &r.geo.feature)
	}
}

// hasPreviousGeometry reports whether r.geo.previous holds a previous geometry. It is valid between the look-up and FinishLookups.
func (r *Row) hasPreviousGeometry() bool {
	if r.isChange() {
		return r.geo.previous.lookup.Given
	}
	return r.Previous != nil
}

// foundSuccessor reports whether the look-up for a removed feature found a later one with the same id. A feature that is only flagged as
// removed has the event's version, and keeps its place or has none.
func (r *Row) foundSuccessor() bool {
	if r.Outbox.Features == nil || string(r.Event.EventType) != "removed" {
		return false
	}
	status := r.geo.feature.Status
	stale := status == geometry.StatusStale || r.geo.lookup.PropertiesStatus() == geometry.StatusStale
	hasAnotherPlace := r.Event.PreviousPlace != nil && status != geometry.StatusNull
	return stale || hasAnotherPlace
}

// finishPreviousPlace reduces the results of addPlace to a point and a box, and returns them. It returns nil if the place is unknown.
// The result must have no Status, because that is how route and package router tell a place from a previous geometry.
func (r *Row) finishPreviousPlace() *geometry.Feature {
	point, box := &r.geo.previous.feature, &r.geo.previousBox.feature
	if !point.HasPoint {
		return nil
	}
	if r.geo.previous.lookup.Given {
		if !r.geo.previousBox.lookup.Given { // the shape has both
			box = point
		}
		*point = geometry.Feature{BBox: box.BBox, HasBBox: box.HasBBox, Lon: point.Lon, Lat: point.Lat, HasPoint: true}
	}
	return point
}

// lookedUpPrevious returns the previous geometry, or nil if neither its published form nor its cell has changed. If a message has no
// room for both geometries, only the bounding box and the point of the previous one are returned. It clears r.Previous, whose text is no
// longer needed.
func (r *Row) lookedUpPrevious() *geometry.Feature {
	now, before := &r.geo.feature, &r.geo.previous.feature
	r.Previous, r.geo.previous.lookup.Geometry = nil, nil
	placeless := !now.HasBBox && !before.HasBBox
	looksTheSame := (placeless || now.JSON != nil) && bytes.Equal(now.JSON, before.JSON)
	if looksTheSame && r.Outbox.SameCell(r.Event.RoutingKey, now, before) {
		return nil
	}
	if most := r.geometryLimit(); most > 0 && len(now.JSON)+len(before.JSON) > most {
		*before = geometry.Feature{
			Status: geometry.StatusOmittedTooLarge, BBox: before.BBox, HasBBox: before.HasBBox, Lon: before.Lon, Lat: before.Lat, HasPoint: before.HasPoint,
		}
	}
	return before
}
