package inflight

import (
	"cmp"
	"context"
	"sort"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/router"
)

// Builder makes the messages of rows. It writes nothing to PostgreSQL or NATS. It is not safe for concurrent use.
type Builder struct {
	// LookUp looks up the first geometries of a batch, at least one, and returns their number. It is called only if a row needs that.
	LookUp func(ctx context.Context, batch []*lookup.Row) (int, error)
	// MaxPayload is max_payload of the NATS server.
	MaxPayload int
	// ReadLimits returns the current limits, which may have been raised. It is called before a row is refused for its size, at most
	// once for each stream in a Build. It may be nil.
	ReadLimits func(ctx context.Context, known Limits) Limits
	// Parks means that rows which are Unpublishable will be parked. Large bodies that were made for them are then freed at once, and
	// no row keeps its geometries.
	Parks bool
	// Observe is called with the geometry of each row that has got its message. It must not keep f. It may be nil.
	Observe func(r *Row, f *geometry.Feature)

	batch []*lookup.Row
	// ends holds, for each row, the length of batch after its look-ups.
	ends  []int
	spare []*geo
	// limits holds what ReadLimits has returned during this Build.
	limits map[*publish.Stream]Limits
}

// Build fills subject, headers and body of rows that are not Unpublishable, and checks them against Pub.Stream unless that is nil.
// A row that can never be published becomes Unpublishable. An error is not the fault of a row. After one, only some rows are built. It is
// an error of LookUp, ErrStreamChanged, or a *publish.NotCoveredError.
func (b *Builder) Build(ctx context.Context, rows []*Row) error {
	for len(rows) > 0 {
		n, err := b.BuildNext(ctx, rows)
		if err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

// BuildNext is Build for as many of the first rows as one look-up answers, and returns their number. The others stay as they are.
func (b *Builder) BuildNext(ctx context.Context, rows []*Row) (int, error) {
	b.limits = nil
	n, err := b.lookUp(ctx, rows)
	if err != nil {
		return 0, err
	}
	for _, r := range rows[n:] {
		b.takeBack(r)
	}
	return n, b.fill(ctx, rows[:n])
}

// lookUp returns how many of the first rows have all their geometries now. That is at least one, unless there are none.
func (b *Builder) lookUp(ctx context.Context, rows []*Row) (int, error) {
	b.batch, b.ends = b.batch[:0], b.ends[:0]
	for _, r := range rows {
		if r.Unpublishable == nil {
			b.lend(r)
			b.batch = r.AddLookups(b.batch)
		}
		b.ends = append(b.ends, len(b.batch))
	}

	// If the answer ends within a row, as between its present and its previous geometry, the rest of that row is asked for.
	filled := 0
	for wanted := len(b.batch); filled < wanted; {
		n, err := b.LookUp(ctx, b.batch[filled:wanted])
		if err != nil {
			return 0, err
		}
		filled += n
		wanted = b.ends[sort.SearchInts(b.ends, filled)]
	}
	return sort.SearchInts(b.ends, filled+1), nil
}

// fill makes the messages of rows whose look-ups are done.
func (b *Builder) fill(ctx context.Context, rows []*Row) error {
	for _, r := range rows {
		if r.Unpublishable == nil && r.needsGeo() {
			for part := range r.geo.parts {
				r.Unpublishable = cmp.Or(r.Unpublishable, part.lookup.Unreadable)
			}
		}
		if r.Unpublishable == nil {
			if b.omitsByFormerLimit(ctx, r) {
				return ErrStreamChanged
			}
			b.renewLimit(ctx, r)
			r.Unpublishable = r.route()
		}
		if r.Unpublishable == nil && r.Pub.Stream != nil {
			if err := b.check(ctx, r); err != nil {
				return err
			}
		}
		// A shared body takes no memory of its own, and may yet show that the row was stored before a limit was lowered.
		if r.Unpublishable != nil && b.Parks && !r.shared {
			r.dropBodies()
		}
		b.observe(r)
		b.takeBack(r)
	}
	return nil
}

// lend gives a row what it needs for its look-ups, until its message is made.
func (b *Builder) lend(r *Row) {
	if n := len(b.spare) - 1; n >= 0 && r.geo == nil && r.needsGeo() {
		r.geo, b.spare = b.spare[n], b.spare[:n]
	}
}

// takeBack frees a row's geometries, and keeps their structure for the next rows. Without Parks it does nothing, and the row keeps them.
func (b *Builder) takeBack(r *Row) {
	if r.geo == nil || !b.Parks {
		return
	}
	for g := range r.geo.parts {
		g.lookup.Release()
		g.feature.Previous, g.feature.JSON = nil, nil
	}
	if len(b.spare) < lookup.MostRows {
		b.spare = append(b.spare, r.geo)
	}
	r.geo = nil
}

// route fills the row's message. If its feature has moved, another message precedes it, for subscribers of the previous place. That message
// is Pub.First. The row's look-ups must be done. An error means that the row is unpublishable.
func (r *Row) route() error {
	route := r.Outbox.Route
	feature := r.FinishLookups()
	if o := r.Outbox; o.Plain != nil && o.Shape == nil && string(r.Event.Column(changes.GeometryColumn)) == changes.Absent {
		route, feature = o.Plain, nil
	}
	r.Pub.VaryingHeaders = r.Outbox.Table.Headers
	r.Pub.DerivedSubject = r.Outbox.Table.Kind == event.KindEvent && !route.Open()
	hasPrevious := feature != nil && feature.Previous != nil
	r.borrowBody(feature)
	err := r.fill(route, feature)
	if err == nil && r.mayHaveMoved(feature) {
		var moved bool
		if moved, err = route.Left(r.Departure(), &r.Pub.Msg, &r.Event, feature); err == nil && moved {
			r.Pub.First = r.left
		}
	}
	if hasPrevious && feature.Previous.Status != "" && !r.isChange() { // only this is kept of a geometry if the row is parked
		r.Event.PreviousKey = route.PreviousKey(&r.Event)
	}
	if err == nil && r.hasProperties() {
		r.addProperties()
	}
	return err
}

// mayHaveMoved reports whether the row can have a previous place, which Route.Left then compares with the present one.
func (r *Row) mayHaveMoved(feature *geometry.Feature) bool {
	if r.Event.PreviousKey != nil {
		return true
	}
	return feature != nil && (feature.Previous != nil || r.isChange())
}

// fill is Route.Fill. The body of an event is its payload, so the message shares the event's memory instead of copying it.
func (r *Row) fill(route *router.Route, feature *geometry.Feature) error {
	r.unshare()
	ev, payload := &r.Event, r.Event.Payload
	if ev.Table.Kind == event.KindFeature || ev.Table.Changes {
		return route.Fill(&r.Pub.Msg, ev, feature)
	}
	ev.Payload = payload[:0]
	err := route.Fill(&r.Pub.Msg, ev, feature)
	ev.Payload = payload
	if err == nil {
		r.Pub.Msg.Body = payload
		r.shared = true
	}
	return err
}

// unshare makes sure that the next message is not written into the event's memory.
func (r *Row) unshare() {
	if r.shared {
		r.Pub.Msg.Body = nil
		r.shared = false
	}
}

// check makes a row Unpublishable if a message exceeds a limit. Before that, it tries the current limits, and then a change without its
// previous properties. A subject that the stream does not cover is not the row's fault, and is returned as an error. Only a row that is
// OutOfOrder becomes Unpublishable for that too.
func (b *Builder) check(ctx context.Context, r *Row) error {
	known := Limits{Stream: r.Pub.Stream, MaxPayload: b.MaxPayload}
	err := known.Check(r)
	if err == nil {
		return nil
	}
	if IsLimit(err) && b.ReadLimits != nil {
		known = b.current(ctx, known)
		err = known.Check(r)
	}
	if IsLimit(err) && r.isChange() && r.routeWithoutPrevious() {
		err = known.Check(r)
	}
	if IsLimit(err) || r.Pub.OutOfOrder { // a late row does not end the session
		r.Unpublishable = err
		return nil
	}
	return err
}

// current returns a stream's present limits. It calls ReadLimits, which must be set, once for each stream in a Build.
func (b *Builder) current(ctx context.Context, known Limits) Limits {
	if b.limits == nil {
		b.limits = map[*publish.Stream]Limits{}
	}
	if _, read := b.limits[known.Stream]; !read {
		b.limits[known.Stream] = b.ReadLimits(ctx, known)
	}
	return b.limits[known.Stream]
}
