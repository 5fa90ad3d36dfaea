package inflight

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// renewLimit reads the current limits before a geometry gives way to properties or to another geometry. An operator may have raised them
// to retry this row.
func (b *Builder) renewLimit(ctx context.Context, r *Row) {
	if !b.canRenewGeometryLimit(r) {
		return
	}
	if most := r.Outbox.Features.MaxBytes; most > 0 && r.wholeSize() > most {
		now := b.current(ctx, Limits{Stream: r.Pub.Stream, MaxPayload: b.MaxPayload})
		r.geo.limit = r.Outbox.GeometryLimit(now.Stream, now.MaxPayload)
	}
}

// wholeSize returns the bytes of the present and the previous geometry and properties, as they were looked up.
func (r *Row) wholeSize() int {
	size := len(r.Event.Payload) + len(r.geo.lookup.Properties) + len(r.geo.feature.JSON)
	if !r.hasPreviousGeometry() {
		return size
	}
	if r.isChange() {
		size += len(r.Event.Column(changes.PreviousColumn))
	}
	return size + len(r.geo.previous.feature.JSON)
}

// geometryLimit returns the most bytes that the row's geometries and properties may take together. 0 means no limit.
func (r *Row) geometryLimit() int { return cmp.Or(r.geo.limit, r.Outbox.Features.MaxBytes) }

// makeRoom omits the geometries that do not fit into the limit. size and previous are the bytes of the present and the previous properties.
// The present geometry must fit beside the present properties. The previous one must fit beside all three, even if the present geometry was
// omitted.
func (r *Row) makeRoom(size, previous int) {
	most := r.geometryLimit()
	for f := &r.geo.feature; f != nil; f = f.Previous {
		size += len(f.JSON)
		if most > 0 && size > most && f.JSON != nil {
			f.Status = geometry.StatusOmittedTooLarge
			f.JSON = nil
		}
		size += previous
	}
}

func (r *Row) hasProperties() bool {
	return r.Outbox.Features != nil && len(r.Outbox.Features.Properties) > 0
}

// addProperties moves the looked-up properties of an outbox's feature into the row's messages, as their last members. It is called once
// after the bodies were filled, and replaces their closing brace.
func (r *Row) addProperties() {
	found := &r.geo.lookup
	status, properties := found.PropertiesStatus(), found.Properties
	if properties == nil {
		properties = []byte("null")
	}
	for _, m := range [...]*event.Message{&r.Pub.Msg, r.Pub.First} {
		if m != nil {
			m.Body = fmt.Appendf(m.Body[:len(m.Body)-1], `,"properties":%s,"properties_status":"%s"}`, properties, status)
		}
	}
	found.Values, found.Properties = nil, nil
}
