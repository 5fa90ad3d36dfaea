package pipeline

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/lookup"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Transformer turns rows into messages. It skips rows that the stream already has, looks geometries up in batches, and fills
// subject, headers and body. Rows keep their order.
type Transformer struct {
	in, out    *inflight.Queue
	outOfOrder *inflight.Queue // late rows, which do not come from the slot: released ones, and those that a command has requested
	budget     *inflight.Budget
	tails      map[*publish.Stream]*publish.Tail
	renumbered map[commitRow]uint64 // stream sequences: see readRenumbered
	lookup     *lookup.Lookup
	builder    inflight.Builder
	source     string
	metrics    *metrics.Metrics

	lookingUp atomic.Bool // true during a look-up

	batch   []*inflight.Row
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
	g := &Transformer{
		in: inflight.NewQueue(), outOfOrder: inflight.NewQueue(), out: inflight.NewQueue(), budget: budget, tails: map[*publish.Stream]*publish.Tail{},
		lookup: l, source: r.Config.Source.Name, metrics: r.Metrics,
	}
	g.builder = inflight.Builder{LookUp: g.lookUpBatch, MaxPayload: r.Conn.MaxPayload(), ReadLimits: r.readLimits}
	return g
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
	defer func() { clear(g.batch) }() // finished rows must not stay reachable
	readInterest(ctx, items)
	for _, it := range items {
		if r := it.Row; r != nil && r.Outbox != nil {
			g.identify(r)
			if !g.skipStored(r) && r.Unpublishable == nil && !r.Pub.Done {
				if r.Geometry == nil && r.Outbox.FeatureTable != nil && r.Event.XID != 0 {
					g.metrics.LookupFallbacks.Inc()
				}
				g.batch = append(g.batch, r)
			}
		}
	}
	err := g.builder.Build(ctx, g.batch)
	for _, r := range g.batch {
		g.budget.Grow(r)
		if r.Pub.First == nil {
			continue
		}
		if tail := g.tails[r.Pub.Stream]; tail != nil { // the stream may have the message for the previous place already
			_, r.Pub.Begun = tail.Began(&r.Pub.Row)
		}
	}
	return err
}

// identify sets the row's stream, and the aggregate in whose order the row is stored. A row whose aggregate is unknown has none.
func (g *Transformer) identify(r *inflight.Row) {
	r.Pub.Stream, r.Pub.Aggregate = r.Outbox.Stream, r.Pub.Aggregate[:0]
	r.Pub.Varies = r.Outbox.Features != nil || r.Outbox.Changes != nil && (r.Parked || r.Event.Run != "") // it may be read from its table
	switch {
	case r.Unpublishable != nil && errorpolicy.IsSchema(r.Unpublishable): // IsSchema allocates
		r.Pub.Aggregate = append(r.Pub.Aggregate, r.Outbox.UnreadableAggregate...)
	case inflight.HasAggregate(r):
		r.Pub.Aggregate = event.AggregateKey(r.Pub.Aggregate, r.Outbox.Table.Name, r.Event.AggregateType, r.Event.AggregateID)
	}
}

// skipStored deduplicates after a restart: it marks a row as done if its stream has it already, also if the current mapping could
// not publish it. It reports whether that is so.
func (g *Transformer) skipStored(r *inflight.Row) bool {
	tail := g.tails[r.Pub.Stream]
	if tail == nil || tail.Count == 0 && g.renumbered == nil || r.Event.ID == nil {
		return false
	}
	g.key = event.AppendMsgID(g.key[:0], g.source, r.Event.Table.Name, r.Event.Key, r.Event.Run)
	seq, stored := tail.Has(g.key, r.Pub.Aggregate, r.Pub.Position)
	if !stored && g.renumbered != nil {
		seq, stored = g.renumbered[commitRow{r.Pub.Position.Commit, string(g.key)}]
	}
	if !stored && (!r.Pub.OutOfOrder || r.Parked && r.Event.Late != event.LateRepair) {
		// If the stream has a later event of the aggregate and removes old messages, it had this one too. Otherwise this one is
		// missing, and published late. A parked row is not late: later ones have waited behind it, unless it is a repair.
		removes, overtaken := tail.Overtaken(r.Pub.Aggregate, r.Pub.Position)
		stored = overtaken && removes || r.Outbox.Changes != nil && tail.RemovedAtMarker(r.Event.Table.Name, r.IsMarker(), r.Pub.Position)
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
func (g *Transformer) lookUpBatch(ctx context.Context, batch []*lookup.Row) error {
	start := time.Now()
	g.lookingUp.Store(true)
	defer g.lookingUp.Store(false)
	if err := g.lookup.Batch(ctx, batch); err != nil {
		return err
	}
	g.metrics.Lookup.Observe(time.Since(start).Seconds())
	g.metrics.LookupsByPrimary.Add(float64(g.lookup.ByPrimary()))
	g.largest -= g.largest / 64
	for _, l := range batch {
		if !l.Given || l.Version != nil { // not a previous geometry
			g.metrics.LookupRows.WithLabelValues(string(l.Feature.Status)).Inc()
		}
		g.largest = max(g.largest, int64(len(l.Feature.JSON)+len(l.Values)+len(l.Properties)))
	}
	return nil
}
