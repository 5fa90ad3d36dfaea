package instance

import (
	"context"
	"slices"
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
	// Lookup is nil if no outbox looks geometries up.
	Lookup  *lookup.Lookup
	Builder inflight.Builder
	// Renumbered holds the stream sequences of stored rows that are sent again with other positions. It is nil if there can be none.
	Renumbered map[CommitRow]uint64

	budget *inflight.Budget
	// room is how many bytes one look-up may return.
	room int
	// tails holds what each stream has stored of the rows that may come again.
	tails map[*publish.Stream]*publish.Tail
	// overlap is nil unless SkipOverlap was called.
	overlap *overlap
	source  string
	metrics *metrics.Metrics

	// lookingUp is true during a look-up.
	lookingUp atomic.Bool

	batch []*inflight.Row
	// key is the buffer for the message id of the row that SkipStored examines.
	key []byte
}

// CommitRow identifies a row without its position.
type CommitRow struct {
	Commit decoder.LSN
	MsgID  string
}

const (
	// chunk is the most rows without a look-up that are processed together.
	chunk = 256
	// lookupShare divides publish.max_in_flight_bytes into the room for one look-up. Its GeoJSON and the messages for two places take
	// four times as much, and three pollers work at once. Together they then exceed the budget by half at most.
	lookupShare = 24
)

// NewPreparer returns a Preparer for the source's rows. l may be nil if no outbox looks geometries up.
func (r *Resources) NewPreparer(budget *inflight.Budget, l *lookup.Lookup, maxPayload int) *Preparer {
	p := &Preparer{Lookup: l, budget: budget, tails: map[*publish.Stream]*publish.Tail{}, source: r.Config.Source.Name, metrics: r.Metrics}
	p.room = int(r.Config.Publish.MaxInFlightBytes / lookupShare)
	p.Builder = inflight.Builder{LookUp: p.lookUpBatch, MaxPayload: maxPayload, ReadLimits: r.readLimits, Parks: true}
	p.Builder.Observe = r.observeGeometry
	r.Pool.LimitChanges(r.Config.Publish.MaxRow, maxPayload)
	return p
}

// SetTail sets the rows that a stream holds already, which Prepare then skips. nil means none.
func (p *Preparer) SetTail(s *publish.Stream, t *publish.Tail) { p.tails[s] = t }

// Tail returns what SetTail has set.
func (p *Preparer) Tail(s *publish.Stream) *publish.Tail { return p.tails[s] }

// LookingUp reports whether a look-up is in progress. Any goroutine may call it.
func (p *Preparer) LookingUp() bool { return p.lookingUp.Load() }

// ChunkSize returns how many items to pass to Prepare at once, and whether any of them needs a look-up. n is at least 1, unless items is empty.
func ChunkSize(items []inflight.Item) (n int, features bool) {
	lookups, others := 0, 0
	for n < len(items) && lookups < lookup.MostRows && others < chunk {
		switch {
		case items[n].NeedsLookup():
			lookups++
		case items[n].Row != nil || lookups == 0:
			others++
		}
		n++
	}
	return n, lookups > 0
}

// Prepare processes the first items, and returns their number. That is less than all if their geometries are large or slow, but at least one. The
// caller passes the others again.
//
// It fills the message of each row, unless it is stored already (Done) or cannot be published (Unpublishable). It adds the memory of the
// messages to the budget, also after an error. Items that are no rows of an outbox or a table are skipped.
func (p *Preparer) Prepare(ctx context.Context, items []inflight.Item) (int, error) {
	defer func() { clear(p.batch) }() // finished rows must not stay reachable
	readInterest(ctx, items)
	if err := p.screen(ctx, items); err != nil {
		return 0, err
	}

	built, err := p.Builder.BuildNext(ctx, p.batch)
	if err := p.account(ctx, p.batch[:built], err); err != nil {
		return 0, err
	}
	if built == len(p.batch) {
		return len(items), nil
	}
	return slices.IndexFunc(items, func(it inflight.Item) bool { return it.Row == p.batch[built] }), nil
}

// screen skips the rows that are stored already, and collects those that need a message in p.batch. It examines each row only once.
func (p *Preparer) screen(ctx context.Context, items []inflight.Item) error {
	p.batch = p.batch[:0]
	for i, it := range items {
		inflight.PrefetchEvents(items[i:])
		r := it.Row
		if r == nil || r.Outbox == nil {
			continue
		}

		isNew := !r.Screened
		r.Screened = true
		if isNew {
			p.Identify(r)
			p.SkipStored(r)
			if err := p.skipOverlapping(ctx, r, false); err != nil {
				return err
			}
		}
		if r.Unpublishable != nil || r.Pub.Done {
			continue
		}

		walLackedGeometry := r.Geometry == nil && r.Outbox.FeatureTable != nil && r.Event.XID != 0
		if walLackedGeometry && isNew {
			p.metrics.LookupFallbacks.Inc()
		}
		p.batch = append(p.batch, r)
	}
	return nil
}

// account adds built rows to the budget, and looks for their messages among the stored ones. err is the builder's. It is returned, or else
// the first error of that search.
func (p *Preparer) account(ctx context.Context, rows []*inflight.Row, err error) error {
	for _, r := range rows {
		p.budget.Grow(r)
		hasMessage := r.Unpublishable == nil || inflight.IsLimit(r.Unpublishable) // the limit may have been higher when it was stored
		if err == nil && hasMessage {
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
	r.Pub.Stream = r.Outbox.Stream
	r.Pub.Aggregate = r.Pub.Aggregate[:0]
	r.Pub.Varies = mayBeReadFromTable(r)
	switch {
	case r.Unpublishable != nil && errorpolicy.IsSchema(r.Unpublishable): // IsSchema allocates
		r.Pub.Aggregate = append(r.Pub.Aggregate, r.Outbox.UnreadableAggregate...)
	case inflight.HasAggregate(r):
		r.Pub.Aggregate = event.AggregateKey(r.Pub.Aggregate, r.Outbox.Table.Name, r.Event.AggregateType, r.Event.AggregateID)
	}
}

// mayBeReadFromTable reports whether the row's message may be made from a table as it is now, and so differ between two attempts.
func mayBeReadFromTable(r *inflight.Row) bool {
	if r.Outbox.Features != nil {
		return true
	}
	return r.Outbox.Changes != nil && (r.Parked || r.Event.Run != "")
}

// SkipStored deduplicates after a restart. It sets Done on a row that counts as stored, even if the current mapping could not publish
// it, and reports whether it did. A row counts as stored if its stream holds its message, or must have held it and removed it since.
// A row that later ones have passed over is not skipped, but gets Event.Late.
//
// Rows are skipped in four other places: receiver.insert (the checkpoint covers them), Session.dispatch (they are parked),
// skipOverlapping (a former database has published them), and the poller's skipStored.
func (p *Preparer) SkipStored(r *inflight.Row) bool {
	tail := p.tails[r.Pub.Stream]
	if tail == nil || p.knowsNoMessage(tail) || r.Event.ID == nil {
		return false
	}
	if seq, ok := p.findMessage(tail, r); ok {
		p.skip(r, seq)
		return true
	}
	if !keepsItsTurn(r.Pub.OutOfOrder, r.Parked, r.Event.Late) { // later messages then say nothing about it
		return false
	}
	streamRemoves, overtaken := tail.Overtaken(r.Pub.Aggregate, r.Pub.Position)
	why := whyAbsent(overtaken, streamRemoves, r.Parked)
	if why == passedOver {
		r.Event.Late = event.LateRepair
	}
	if why == removedSince || removedAtMarker(tail, r) {
		p.skip(r, 0)
		return true
	}
	return false
}

// knowsNoMessage reports whether there is no stored message with which a row could be compared.
func (p *Preparer) knowsNoMessage(tail *publish.Tail) bool {
	return tail.Count == 0 && p.Renumbered == nil
}

// findMessage returns the stream sequence of the row's message, if the stream holds it.
func (p *Preparer) findMessage(tail *publish.Tail, r *inflight.Row) (seq uint64, ok bool) {
	// Usually the message has the same id and position as the row.
	p.key = event.AppendMsgID(p.key[:0], p.source, r.Event.Table.Name, r.Event.Key, r.Event.Run)
	if seq, ok := tail.Has(p.key, r.Pub.Aggregate, r.Pub.Position); ok {
		return seq, true
	}
	// It has another id if the mapping of created_at has changed since.
	if seq, ok := tail.HasInsert(&r.Event); ok {
		return seq, true
	}
	// It has another position if its transaction is now sent without the changes of tables.
	return p.findRenumbered(r.Pub.Position.Commit, p.key)
}

// findRenumbered returns the stream sequence of the message with an id, wherever it stood in its transaction.
func (p *Preparer) findRenumbered(commit decoder.LSN, msgID []byte) (seq uint64, ok bool) {
	if p.Renumbered == nil {
		return 0, false
	}
	seq, ok = p.Renumbered[CommitRow{commit, string(msgID)}]
	return seq, ok
}

// keepsItsTurn reports whether the later rows of a row's aggregate are only sent after it. They also wait behind a parked row, unless
// that is a repair.
func keepsItsTurn(outOfOrder, parked bool, late string) bool {
	if !outOfOrder {
		return true
	}
	return parked && late != event.LateRepair
}

// absence is the reason why a stream does not hold the message of a row that keeps its turn.
type absence int

const (
	// notSentYet means that the row is published as usual.
	notSentYet absence = iota
	// removedSince means that the stream had the message, so the row counts as stored.
	removedSince
	// passedOver means that the message is missing before later ones, so the row is published late, as a repair.
	passedOver
)

// whyAbsent returns that reason. overtaken says whether the stream holds a later event of the row's aggregate, and streamRemoves
// whether it may have removed messages since the row's turn.
func whyAbsent(overtaken, streamRemoves, parked bool) absence {
	switch {
	case !overtaken:
		return notSentYet
	case streamRemoves:
		return removedSince
	case parked: // its release is no repair
		return notSentYet
	}
	return passedOver
}

// removedAtMarker reports whether a row of a published table was stored and removed since. A marker is ordered with all rows of its
// table, so it can show that for any aggregate.
func removedAtMarker(tail *publish.Tail, r *inflight.Row) bool {
	return r.Outbox.Changes != nil && tail.RemovedAtMarker(r.Event.Table.Name, r.IsMarker(), r.Pub.Position)
}

// skip records that a row is stored at a stream sequence, which is 0 if it is not known.
func (p *Preparer) skip(r *inflight.Row, seq uint64) {
	r.Pub.Done = true
	r.Pub.Seq = seq
	r.Unpublishable = nil
	p.metrics.Skipped.Inc()
}

// lookUpBatch is Builder.LookUp.
func (p *Preparer) lookUpBatch(ctx context.Context, batch []*lookup.Row) (int, error) {
	start := time.Now()
	p.lookingUp.Store(true)
	defer p.lookingUp.Store(false)
	n, err := p.Lookup.Next(ctx, batch, p.room)
	if err != nil {
		return 0, err
	}
	batch = batch[:n]

	p.metrics.Lookup.Observe(time.Since(start).Seconds())
	p.metrics.LookupsByPrimary.Add(float64(p.Lookup.ByPrimary()))
	for _, l := range batch {
		if !l.Given || l.Version != nil { // not a previous geometry
			p.metrics.LookupRows.WithLabelValues(string(l.Feature.Status)).Inc()
		}
	}
	return n, nil
}
