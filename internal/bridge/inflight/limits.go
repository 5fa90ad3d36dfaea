package inflight

import (
	"context"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Limits holds what bounds a message: the configuration of its stream, and max_payload of the NATS server.
type Limits struct {
	Stream     *publish.Stream
	MaxPayload int
}

// Check returns a *publish.LimitError or a *publish.NotCoveredError if the row's messages do not fit.
func (l Limits) Check(r *Row) error {
	err := l.Stream.Check(&r.Pub.Msg, l.MaxPayload)
	if err == nil && r.Pub.First != nil {
		err = l.Stream.Check(r.Pub.First, l.MaxPayload)
	}
	return err
}

// IsLimit reports whether err means that a message exceeds a limit.
func IsLimit(err error) bool {
	var limit *publish.LimitError
	return errors.As(err, &limit)
}

// ErrStreamChanged ends a session so that the next one works with the new settings of a stream.
var ErrStreamChanged = errors.New("settings of a stream changed")

// omitsByFormerLimit reports whether the look-up has left out a part of a row, and a limit of its message has been raised since the session
// began. An operator may have done that to retry this row. The look-up keeps the limit with which the session began, so Build then returns
// ErrStreamChanged.
func (b *Builder) omitsByFormerLimit(ctx context.Context, r *Row) bool {
	if !b.canRenewGeometryLimit(r) {
		return false
	}
	if !r.lookupOmitted() {
		return false
	}
	now := b.current(ctx, Limits{Stream: r.Pub.Stream, MaxPayload: b.MaxPayload})
	return r.Outbox.GeometryLimit(now.Stream, now.MaxPayload) > r.Outbox.GeometryLimit(r.Pub.Stream, b.MaxPayload)
}

// lookupOmitted reports whether the row's geometry, its previous geometry or its properties were too large for the look-up.
func (r *Row) lookupOmitted() bool {
	const omitted = geometry.StatusOmittedTooLarge
	if r.hasPreviousGeometry() && r.geo.previous.feature.Status == omitted {
		return true
	}
	if r.hasProperties() && r.geo.lookup.PropertiesStatus() == omitted {
		return true
	}
	return r.geo.feature.Status == omitted
}

// canRenewGeometryLimit reports whether the row has a geometry, and a stream whose current limits can be read.
func (b *Builder) canRenewGeometryLimit(r *Row) bool {
	return b.ReadLimits != nil && r.Pub.Stream != nil && r.Outbox.Features != nil
}
