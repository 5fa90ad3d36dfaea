package instance

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Preparer turns rows into messages. It skips rows that the stream already has, looks geometries up in batches, and fills
// subject, headers and body. One goroutine at a time may call Prepare.
type Preparer struct {
	Lookup  *lookup.Lookup // nil if no outbox looks geometries up
	Builder inflight.Builder
	// Renumbered holds the stream sequences of stored rows that are sent again with other positions. It is nil if there can be none.
	Renumbered map[CommitRow]uint64

	budget  *inflight.Budget
	tails   map[*publish.Stream]*publish.Tail
	overlap *overlap // nil unless SkipOverlap was called
	source  string
	metrics *metrics.Metrics

	lookingUp atomic.Bool // true during a look-up

	batch   []*inflight.Row
	largest int64 // the largest geometry of recent look-ups, in bytes; it decays slowly
	key     []byte
}

// CommitRow identifies a row without its position.
type CommitRow struct {
	Commit decoder.LSN
	MsgID  string
}

const (
	// chunk is the most items that are processed together. All of them wait for the slowest look-up.
	chunk = 256
	// lookupMemory bounds the size of the geometries in one batch of look-ups, estimated from the largest recent one.
	lookupMemory = 8 << 20
)

// NewPreparer returns a Preparer for the source's rows. l may be nil if no outbox looks geometries up.
func (r *Resources) NewPreparer(budget *inflight.Budget, l *lookup.Lookup, maxPayload int) *Preparer {
	p := &Preparer{Lookup: l, budget: budget, tails: map[*publish.Stream]*publish.Tail{}, source: r.Config.Source.Name, metrics: r.Metrics}
	p.Builder = inflight.Builder{LookUp: p.lookUpBatch, MaxPayload: maxPayload, ReadLimits: r.readLimits, Parks: true}
	r.Pool.LimitChanges(r.Config.Publish.MaxRow, maxPayload)
	return p
}

// SetTail sets the rows that a stream holds already, which Prepare then skips. nil means none.
func (p *Preparer) SetTail(s *publish.Stream, t *publish.Tail) { p.tails[s] = t }

// Tail returns what SetTail has set.
func (p *Preparer) Tail(s *publish.Stream) *publish.Tail { return p.tails[s] }

// LookingUp reports whether a look-up is in progress. Any goroutine may call it.
func (p *Preparer) LookingUp() bool { return p.lookingUp.Load() }

// ChunkSize returns how many items to process together, and whether any of them needs a look-up. There are fewer if their
// geometries may be large.
func (p *Preparer) ChunkSize(items []inflight.Item) (n int, features bool) {
	perLookup := int(max(1, min(chunk, lookupMemory/max(p.largest, 1<<10))))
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
func (p *Preparer) Prepare(ctx context.Context, items []inflight.Item) error {
	p.batch = p.batch[:0]
	defer func() { clear(p.batch) }() // finished rows must not stay reachable
	readInterest(ctx, items)
	for _, it := range items {
		if r := it.Row; r != nil && r.Outbox != nil {
			p.Identify(r)
			p.SkipStored(r)
			if err := p.skipOverlapping(ctx, r, false); err != nil {
				return err
			}
			if r.Unpublishable == nil && !r.Pub.Done {
				if r.Geometry == nil && r.Outbox.FeatureTable != nil && r.Event.XID != 0 {
					p.metrics.LookupFallbacks.Inc()
				}
				p.batch = append(p.batch, r)
			}
		}
	}
	err := p.Builder.Build(ctx, p.batch)
	for _, r := range p.batch {
		p.budget.Grow(r)
		if err == nil && r.Unpublishable == nil {
			err = p.skipOverlapping(ctx, r, true)
		}
		if r.Pub.First == nil {
			continue
		}
		if tail := p.tails[r.Pub.Stream]; tail != nil { // the stream may have the message for the previous place already
			_, r.Pub.Begun = tail.Began(&r.Pub.Row)
		}
	}
	return err
}

// Identify sets the row's stream, and the aggregate in whose order the row is stored. A row whose aggregate is unknown has none.
func (p *Preparer) Identify(r *inflight.Row) {
	r.Pub.Stream, r.Pub.Aggregate = r.Outbox.Stream, r.Pub.Aggregate[:0]
	r.Pub.Varies = r.Outbox.Features != nil || r.Outbox.Changes != nil && (r.Parked || r.Event.Run != "") // it may be read from its table
	switch {
	case r.Unpublishable != nil && errorpolicy.IsSchema(r.Unpublishable): // IsSchema allocates
		r.Pub.Aggregate = append(r.Pub.Aggregate, r.Outbox.UnreadableAggregate...)
	case inflight.HasAggregate(r):
		r.Pub.Aggregate = event.AggregateKey(r.Pub.Aggregate, r.Outbox.Table.Name, r.Event.AggregateType, r.Event.AggregateID)
	}
}

// SkipStored deduplicates after a restart: it marks a row as done if its stream has it already, also if the current mapping could
// not publish it. It reports whether that is so.
func (p *Preparer) SkipStored(r *inflight.Row) bool {
	tail := p.tails[r.Pub.Stream]
	if tail == nil || tail.Count == 0 && p.Renumbered == nil || r.Event.ID == nil {
		return false
	}
	p.key = event.AppendMsgID(p.key[:0], p.source, r.Event.Table.Name, r.Event.Key, r.Event.Run)
	seq, stored := tail.Has(p.key, r.Pub.Aggregate, r.Pub.Position)
	if !stored {
		seq, stored = tail.HasInsert(&r.Event)
	}
	if !stored && p.Renumbered != nil {
		seq, stored = p.Renumbered[CommitRow{r.Pub.Position.Commit, string(p.key)}]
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
		p.skip(r, seq)
	}
	return stored
}

// skip marks a row as stored at a stream sequence, 0 if that is not known.
func (p *Preparer) skip(r *inflight.Row, seq uint64) {
	r.Pub.Done, r.Pub.Seq, r.Unpublishable = true, seq, nil
	p.metrics.Skipped.Inc()
}

// lookUpBatch looks up the geometries of the batch.
func (p *Preparer) lookUpBatch(ctx context.Context, batch []*lookup.Row) error {
	start := time.Now()
	p.lookingUp.Store(true)
	defer p.lookingUp.Store(false)
	if err := p.Lookup.Batch(ctx, batch); err != nil {
		return err
	}
	p.metrics.Lookup.Observe(time.Since(start).Seconds())
	p.metrics.LookupsByPrimary.Add(float64(p.Lookup.ByPrimary()))
	p.largest -= p.largest / 64
	for _, l := range batch {
		if !l.Given || l.Version != nil { // not a previous geometry
			p.metrics.LookupRows.WithLabelValues(string(l.Feature.Status)).Inc()
		}
		p.largest = max(p.largest, int64(len(l.Feature.JSON)+len(l.Values)+len(l.Properties)))
	}
	return nil
}
