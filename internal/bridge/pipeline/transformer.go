package pipeline

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/geometry"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/lookup"
	"github.com/tidegate-cdc/tidegate/internal/process/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/metrics"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Transformer turns rows into messages. It skips rows that the stream already has, looks geometries up in batches, and fills
// subject, headers and body. Rows keep their order.
type Transformer struct {
	in, out    *inflight.Queue
	outOfOrder *inflight.Queue // late rows, which do not come from the slot: released ones, and those that a command has requested
	budget     *inflight.Budget
	tails      map[*publish.Stream]*publish.Tail
	lookup     *lookup.Lookup
	maxPayload int // of the NATS server when the session began
	source     string
	metrics    *metrics.Metrics

	readLimits func(ctx context.Context, known inflight.Limits) inflight.Limits
	limits     map[*publish.Stream]inflight.Limits // read for the current chunk

	lookingUp atomic.Bool // true during a look-up

	batch   []*lookup.Row
	largest int64 // the largest geometry of recent look-ups, in bytes; it decays slowly
	key     []byte
}

const (
	// chunk is the most items that are processed together. All of them wait for the slowest look-up.
	chunk = 256
	// lookupMemory bounds the size of the geometries in one batch of look-ups, estimated from the largest recent one.
	lookupMemory = 8 << 20
)

// NewTransformer returns a transformer for the source's rows. l may be nil if no outbox looks geometries up. A source without a slot
// uses it through Prepare alone.
func (r *Resources) NewTransformer(budget *inflight.Budget, l *lookup.Lookup) *Transformer {
	return &Transformer{
		in: inflight.NewQueue(), outOfOrder: inflight.NewQueue(), out: inflight.NewQueue(), budget: budget, tails: map[*publish.Stream]*publish.Tail{},
		lookup: l, maxPayload: r.Conn.MaxPayload(), source: r.Config.Source.Name, metrics: r.Metrics,
		readLimits: r.readLimits, limits: map[*publish.Stream]inflight.Limits{},
	}
}

// SetTail sets the rows that a stream holds already, which Prepare then skips. nil means none.
func (g *Transformer) SetTail(s *publish.Stream, t *publish.Tail) { g.tails[s] = t }

// run processes rows until ctx ends, or until an error ends the session.
func (g *Transformer) run(ctx context.Context) error {
	var items []inflight.Item
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-g.outOfOrder.Ready:
			if err := g.passOutOfOrder(ctx); err != nil {
				return err
			}
		case <-g.in.Ready:
			items = g.in.Take(items)
			if err := g.pass(ctx, items, g.awaitRoom); err != nil {
				return err
			}
		}
	}
}

// pass processes items in chunks and passes them to the loop. Before a chunk with look-ups it waits for room.
func (g *Transformer) pass(ctx context.Context, items []inflight.Item, room func(context.Context) error) error {
	for len(items) > 0 {
		n, features := g.ChunkSize(items)
		if features {
			if err := room(ctx); err != nil {
				return err
			}
		}
		if err := g.Prepare(ctx, items[:n]); err != nil {
			return err
		}
		g.budget.AddInLoop(items[:n])
		g.out.Put(items[:n]...)
		items = items[n:]
	}
	return nil
}

// awaitRoom waits while the budget is full, because geometries count against it too. The oldest unfinished row never waits, so
// this cannot deadlock. Late rows are processed while it waits, because the earlier rows may be waiting until parked rows have
// left the bucket.
func (g *Transformer) awaitRoom(ctx context.Context) error {
	for g.budget.Full() && g.budget.InLoop() > 0 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-g.budget.Finished:
		case <-g.outOfOrder.Ready:
			if err := g.passOutOfOrder(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// passOutOfOrder processes late rows. They arrive in small batches and do not wait for room.
func (g *Transformer) passOutOfOrder(ctx context.Context) error {
	return g.pass(ctx, g.outOfOrder.Take(nil), func(context.Context) error { return nil })
}

// ChunkSize returns how many items to process together, and whether any of them needs a look-up. There are fewer if their
// geometries may be large.
func (g *Transformer) ChunkSize(items []inflight.Item) (n int, features bool) {
	perLookup := int(max(1, min(chunk, lookupMemory/max(g.largest, 1<<10))))
	items = items[:min(len(items), chunk)]
	lookups := 0
	for i, it := range items {
		if it.Row != nil && it.Row.Outbox != nil && it.Row.Outbox.Features != nil {
			if lookups++; it.Row.Previous != nil {
				lookups++
			}
			if lookups > perLookup {
				return max(i, 1), true
			}
		}
	}
	return len(items), lookups > 0
}

// Prepare fills the message of each row, unless it is stored already (Done) or cannot be published (Unpublishable).
func (g *Transformer) Prepare(ctx context.Context, items []inflight.Item) error {
	g.batch = g.batch[:0]
	clear(g.limits)
	readInterest(ctx, items)
	for _, it := range items {
		if r := it.Row; r != nil && r.Outbox != nil {
			g.identify(r)
			if !g.skipStored(r) && r.Unpublishable == nil {
				if r.Geometry == nil && r.Outbox.FeatureTable != nil && r.Event.XID != 0 {
					g.metrics.LookupFallbacks.Inc()
				}
				g.batch = r.AddLookups(g.batch)
			}
		}
	}
	if len(g.batch) > 0 {
		if err := g.lookUpBatch(ctx); err != nil {
			return err
		}
	}
	for _, it := range items {
		if r := it.Row; r != nil && r.Unpublishable == nil && !r.Pub.Done {
			if err := g.route(ctx, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// identify sets the row's stream, and the aggregate in whose order the row is stored. A row whose aggregate is unknown has none.
func (g *Transformer) identify(r *inflight.Row) {
	r.Pub.Stream, r.Pub.Aggregate = r.Outbox.Stream, r.Pub.Aggregate[:0]
	r.Pub.Varies = r.Outbox.Features != nil
	switch {
	case errorpolicy.IsSchema(r.Unpublishable):
		r.Pub.Aggregate = append(r.Pub.Aggregate, r.Outbox.UnreadableAggregate...)
	case inflight.HasAggregate(r):
		r.Pub.Aggregate = event.AggregateKey(r.Pub.Aggregate, r.Outbox.Table.Name, r.Event.AggregateType, r.Event.AggregateID)
	}
}

// skipStored deduplicates after a restart: it marks a row as done if its stream has it already, also if the current mapping could
// not publish it. It reports whether that is so.
func (g *Transformer) skipStored(r *inflight.Row) bool {
	tail := g.tails[r.Pub.Stream]
	if tail == nil || tail.Count == 0 || r.Event.ID == nil {
		return false
	}
	g.key = event.AppendMsgID(g.key[:0], g.source, r.Event.Table.Name, r.Event.Key, r.Event.Run)
	seq, stored := tail.Has(g.key, r.Pub.Aggregate, r.Pub.Position)
	if !stored && (!r.Pub.OutOfOrder || r.Parked) {
		// If the stream has a later event of the aggregate and removes old messages, it had this one too. Otherwise this one is
		// missing, and published late. A parked row is not late: later ones have waited behind it.
		removes, overtaken := tail.Overtaken(r.Pub.Aggregate, r.Pub.Position)
		stored = overtaken && removes
		if overtaken && !removes && !r.Parked {
			r.Event.Late = event.LateRepair
		}
	}
	if stored {
		r.Pub.Done, r.Pub.Seq, r.Unpublishable = true, seq, nil
		g.metrics.Skipped.Inc()
	}
	return stored
}

// lookUpBatch looks up the geometries of the batch.
func (g *Transformer) lookUpBatch(ctx context.Context) error {
	start := time.Now()
	g.lookingUp.Store(true)
	defer g.lookingUp.Store(false)
	if err := g.lookup.Batch(ctx, g.batch); err != nil {
		return err
	}
	g.metrics.Lookup.Observe(time.Since(start).Seconds())
	g.metrics.LookupsByPrimary.Add(float64(g.lookup.ByPrimary()))
	g.largest -= g.largest / 64
	for _, l := range g.batch {
		if !l.Given || l.Version != nil { // not a previous geometry
			g.metrics.LookupRows.WithLabelValues(string(l.Feature.Status)).Inc()
		}
		g.largest = max(g.largest, int64(len(l.Feature.JSON)))
	}
	return nil
}

// route fills the row's message and checks it against the limits of the stream and the server. A row that exceeds them cannot be
// published. A subject that the stream does not cover is not the row's fault, and ends the session.
func (g *Transformer) route(ctx context.Context, r *inflight.Row) error {
	feature := r.LookedUp()
	r.Unpublishable = r.Outbox.Route.Fill(&r.Pub.Msg, &r.Event, feature)
	if r.Unpublishable == nil && (r.Event.PreviousKey != nil || feature != nil && feature.Previous != nil) {
		r.Unpublishable = g.addDeparture(r, feature)
	}
	if feature != nil && feature.Previous != nil && feature.Previous.Status != "" { // only this is kept of a geometry if the row is parked
		r.Event.PreviousKey = r.Outbox.Route.PreviousKey(&r.Event)
	}
	if r.Unpublishable == nil {
		return g.check(ctx, r)
	}
	return nil
}

// addDeparture adds a message in front of the row's own if the feature has moved. It goes to subscribers of the place that the
// feature has left. It is not sent if the stream has it already.
func (g *Transformer) addDeparture(r *inflight.Row, feature *geometry.Feature) error {
	left := r.Departure()
	moved, err := r.Outbox.Route.Left(left, &r.Pub.Msg, &r.Event, feature)
	if err != nil || !moved {
		return err
	}
	r.Pub.First = left
	if tail := g.tails[r.Pub.Stream]; tail != nil {
		_, r.Pub.Begun = tail.Began(&r.Pub.Row)
	}
	return nil
}

// check marks a row as unpublishable if a message exceeds a limit. The limit may have been raised since the session began, so it
// is read again first, at most once for each chunk and stream.
func (g *Transformer) check(ctx context.Context, r *inflight.Row) error {
	g.budget.Grow(r)
	known := inflight.Limits{Stream: r.Outbox.Stream, MaxPayload: g.maxPayload}
	err := known.Check(r)
	if err == nil {
		return nil
	}
	if inflight.IsLimit(err) {
		now, read := g.limits[known.Stream]
		if !read {
			now = g.readLimits(ctx, known)
			g.limits[known.Stream] = now
		}
		err = now.Check(r)
	}
	if inflight.IsLimit(err) || err != nil && r.Pub.OutOfOrder { // a late row does not end the session
		r.Unpublishable, err = err, nil
	}
	return err
}
