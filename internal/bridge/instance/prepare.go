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
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Preparer turns rows into messages. It skips rows that the stream already has, looks geometries up in batches, and fills
// subject, headers and body. One goroutine at a time may call Prepare.
type Preparer struct {
	// Lookup is nil if no outbox looks geometries up.
	Lookup  *lookup.Lookup
	Builder inflight.Builder
	// Renumbered finds stored messages by commit LSN and message id, and gives their stream sequences. It is needed for
	// transactions that the slot sends again without their changes of published tables, because their rows then get
	// other positions than before. It is nil if there are no such transactions.
	Renumbered map[CommitRow]uint64

	// OnRefused is called if PostgreSQL refuses the look-ups of an outbox, whose rows then get a *RefusedLookupError. If it is nil,
	// the refusal is an error of Prepare.
	OnRefused func(*source.Outbox)
	// AwaitsTable is asked first if the feature table of an outbox does not exist. If it returns true, the rows are parked until their
	// features are found: see LacksFeature. It may be nil.
	AwaitsTable func(context.Context, *source.Outbox) (bool, error)

	outboxes []*source.Outbox
	budget   *inflight.Budget
	// room is how many bytes one look-up may return.
	room int
	// tails holds the tail of each stream: its most recent messages, whose rows may arrive again, as they do after a
	// restart. Prepare skips those rows.
	tails map[*publish.Stream]*publish.Tail
	// overlap finds the rows that were published from a former database, before the source moved to this one. It is nil
	// unless SkipOverlap was called.
	overlap *overlap
	source  string
	metrics *metrics.Metrics

	// lookingUp is true during a look-up.
	lookingUp atomic.Bool

	batch []*inflight.Row
	// key is the buffer for the message id of the row that SkipStored examines.
	key []byte
}

// CommitRow identifies a row by the commit LSN of its transaction and its message id, without its index in the
// transaction.
type CommitRow struct {
	Commit decoder.LSN
	MsgID  string
}

const (
	// chunk limits how many rows that need no geometry look-up are passed to one call of Prepare.
	chunk = 256
	// lookupShare limits the result of one geometry look-up to 1/24 of publish.max_in_flight_bytes. The result grows
	// fourfold, as GeoJSON and as the messages for a feature's new and former place, and three pollers work at once. So
	// look-ups exceed the budget by at most 3 * 4/24, which is half.
	lookupShare = 24
)

// NewPreparer returns a Preparer for the source's rows. l may be nil if no outbox looks geometries up.
func (r *Resources) NewPreparer(budget *inflight.Budget, l *lookup.Lookup, maxPayload int) *Preparer {
	p := &Preparer{Lookup: l, budget: budget, tails: map[*publish.Stream]*publish.Tail{}, source: r.Config.Source.Name, metrics: r.Metrics}
	p.outboxes = r.Source.Outboxes
	p.room = int(r.Config.Publish.MaxInFlightBytes / lookupShare)
	p.Builder = inflight.Builder{LookUp: p.lookUpBatch, MaxPayload: maxPayload, ReadLimits: r.readLimits, Parks: true}
	p.Builder.Observe = r.observeGeometry
	r.Pool.LimitChanges(r.Config.Publish.MaxRow, maxPayload)
	return p
}

// SetTail sets the messages that were read from the end of a stream. Prepare skips the rows of those messages. With
// nil, it skips none.
func (p *Preparer) SetTail(s *publish.Stream, t *publish.Tail) { p.tails[s] = t }

// Tail returns what SetTail has set.
func (p *Preparer) Tail(s *publish.Stream) *publish.Tail { return p.tails[s] }

// LookingUp reports whether a look-up is in progress. Any goroutine may call it.
func (p *Preparer) LookingUp() bool { return p.lookingUp.Load() }

// ChunkSize returns how many of the first items to pass to one call of Prepare, and whether any of those needs a
// geometry look-up. n is at least 1, unless items is empty.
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

// Prepare makes the messages for a prefix of items, and returns the length of that prefix. The prefix is shorter than
// items if geometries are large or slow to look up, but has at least one item. The caller passes the remaining items
// again.
//
// A row gets no message if it is stored already (Done) or cannot be published (Unpublishable). The memory of the
// messages is added to the budget, even if Prepare returns an error. Items that are not rows of an outbox or a
// published table are left as they are.
func (p *Preparer) Prepare(ctx context.Context, items []inflight.Item) (int, error) {
	defer func() { clear(p.batch) }() // so that finished rows can be garbage collected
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

// screen sets Done on the rows that are stored already, and collects the rows that need a message in p.batch. A row
// that is passed to Prepare a second time is not searched for again.
func (p *Preparer) screen(ctx context.Context, items []inflight.Item) error {
	p.batch = p.batch[:0]
	for _, it := range items {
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

// account adds the memory of rows whose messages were just built to the budget. It also looks for those messages among
// the stored messages, in the two checks that need a finished message. err is the error of the builder. account returns
// err if it is not nil, and otherwise the first error of its own search.
func (p *Preparer) account(ctx context.Context, rows []*inflight.Row, err error) error {
	for _, r := range rows {
		p.queueRefused(r)
		p.budget.Grow(r)
		// A row that exceeds a limit now may still have been stored earlier, when the limit was higher.
		hasMessage := r.Unpublishable == nil || inflight.IsLimit(r.Unpublishable)
		if err == nil && hasMessage {
			err = p.skipOverlapping(ctx, r, true)
		}
		if r.Pub.First == nil {
			continue
		}
		// A feature that has moved has two messages. The stream may hold the first already, which is for the former
		// place.
		if tail := p.tails[r.Pub.Stream]; tail != nil {
			_, r.Pub.Begun = tail.Began(&r.Pub.Row)
		}
	}
	return err
}

// Identify sets the row's stream and its aggregate key. Rows with the same key are stored in order. If the row's
// aggregate is unknown, the key stays empty, except that all rows which do not fit their outbox's mapping share one
// key.
func (p *Preparer) Identify(r *inflight.Row) {
	r.Pub.Stream = r.Outbox.Stream
	r.Pub.Aggregate = r.Pub.Aggregate[:0]
	r.Pub.Varies = mayBeReadFromTable(r)
	switch {
	case r.Unpublishable != nil && errorpolicy.IsSchema(r.Unpublishable): // the nil check saves an allocation
		r.Pub.Aggregate = append(r.Pub.Aggregate, r.Outbox.UnreadableAggregate...)
	case inflight.HasAggregate(r):
		r.Pub.Aggregate = event.AggregateKey(r.Pub.Aggregate, r.Outbox.Table.Name, r.Event.AggregateType, r.Event.AggregateID)
	}
}

// mayBeReadFromTable reports whether the row's message may contain data that is read from a table at the time of
// sending, such as a geometry. Two attempts to send the same row may then produce different messages.
func mayBeReadFromTable(r *inflight.Row) bool {
	if r.Outbox.Features != nil {
		return true
	}
	return r.Outbox.Changes != nil && (r.Parked || r.Event.Run != "")
}

// SkipStored keeps a row from being stored twice after a restart. If the row counts as stored, SkipStored sets Done and
// returns true, even if the current mapping could not publish the row.
//
// For example, rows 1, 2 and 3 of one aggregate arrive again, and the stream holds only the message of row 2:
//
//   - Row 2 is skipped, because its message was found.
//   - Row 3 is published as usual.
//   - Row 1 was due before row 2. If the stream's limits may have removed its message, row 1 counts as stored, and is
//     skipped. Otherwise it is missing, and is published with Event.Late set, as a repair.
//
// Rows are skipped in four other places: receiver.insert (the checkpoint covers them), Session.dispatch (they are
// parked), skipOverlapping (a former database has published them), and the poller's skipStored.
func (p *Preparer) SkipStored(r *inflight.Row) bool {
	if r.Outbox.Removed {
		return p.skipStoredAnywhere(r)
	}
	tail := p.tails[r.Pub.Stream]
	if tail == nil || p.knowsNoMessage(tail) || r.Event.ID == nil {
		return false
	}
	if seq, ok := p.findMessage(tail, r); ok {
		p.skip(r, seq)
		return true
	}
	// If later rows of the aggregate did not have to wait for this row, their messages do not prove that it was stored.
	if !keepsItsTurn(r.Pub.OutOfOrder, r.Parked, r.Event.Late) {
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

// skipStoredAnywhere is SkipStored for a row whose id and stream are unknown, because its outbox is no longer configured.
func (p *Preparer) skipStoredAnywhere(r *inflight.Row) bool {
	for stream, tail := range p.tails {
		if tail == nil {
			continue
		}
		if seq, ok := tail.HasInsertAt(r.Event.Position, r.Event.CommittedAt); ok {
			r.Pub.Stream = stream
			p.skip(r, seq)
			return true
		}
	}
	return false
}

// knowsNoMessage reports whether the start has found no message that the stream stored after the checkpoint, neither
// in the tail nor in p.Renumbered. No row can then be published already, so SkipStored has nothing to search.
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
	// A message id such as "…/42@1796079219123456" contains the row's created_at. If created_at was mapped to another
	// column after the message was stored, the ids differ. So look for the row's own id at the same place in the WAL.
	if seq, ok := tail.HasInsert(&r.Event); ok {
		return seq, true
	}
	// The message has another position if the slot now sends its transaction without the changes of published tables.
	return p.findRenumbered(r.Pub.Position.Commit, p.key)
}

// findRenumbered returns the stream sequence of the message with this commit LSN and message id, whichever index its
// row had in the transaction.
func (p *Preparer) findRenumbered(commit decoder.LSN, msgID []byte) (seq uint64, ok bool) {
	if p.Renumbered == nil {
		return 0, false
	}
	seq, ok = p.Renumbered[CommitRow{commit, string(msgID)}]
	return seq, ok
}

// keepsItsTurn reports whether the later rows of an aggregate are sent only after this row. Only then does the message
// of a later row prove that this row was stored too. For example, a message of row 8 proves ordinary row 7.
//
// A row that is published out of order proves nothing in that way, because later rows have not waited for it. The
// exception is a parked row, which was set aside because it could not be published: later rows wait until it is
// released. But they do not wait for a repair, which is a missing old row that is sent again. late is the row's
// Event.Late, which marks a repair.
func keepsItsTurn(outOfOrder, parked bool, late string) bool {
	if !outOfOrder {
		return true
	}
	return parked && late != event.LateRepair
}

// absence is the reason why a stream lacks a row's message. It applies only to rows for which keepsItsTurn is true.
type absence int

const (
	// notSentYet means that the row has not been stored yet, so it is published as usual.
	notSentYet absence = iota
	// removedSince means that the stream holds a later event, and its limits may have removed this one. The row is skipped.
	removedSince
	// passedOver means that the stream holds later events of the aggregate, but has no reason to lack this message. The
	// row is published late, as a repair.
	passedOver
)

// whyAbsent returns why a stream lacks a row's message. overtaken says whether the stream holds a later event of the
// row's aggregate. streamRemoves says whether the stream's limits may have removed the row's message. SkipStored has an
// example.
func whyAbsent(overtaken, streamRemoves, parked bool) absence {
	switch {
	case !overtaken:
		return notSentYet
	case streamRemoves:
		return removedSince
	case parked: // a parked row is released as usual, not as a repair
		return notSentYet
	}
	return passedOver
}

// removedAtMarker reports whether a row of a published table must have been stored, and was removed by the stream
// since. The proof is a later marker in the stream. A marker is a message about the whole table, such as "truncated",
// and is sent only after all earlier rows of the table, whatever their aggregates. If the row is itself a marker, any
// later message of the table is proof.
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

// lookUpBatch looks up the geometries of the first rows of batch, updates the metrics, and returns the number of those
// rows. The Builder calls it as its LookUp.
func (p *Preparer) lookUpBatch(ctx context.Context, batch []*lookup.Row) (int, error) {
	start := time.Now()
	p.lookingUp.Store(true)
	defer p.lookingUp.Store(false)
	n, err := p.lookUpNext(ctx, batch)
	if err != nil {
		return 0, err
	}
	batch = batch[:n]

	p.metrics.Lookup.Observe(time.Since(start).Seconds())
	p.metrics.LookupsByPrimary.Add(float64(p.Lookup.ByPrimary()))
	for _, l := range batch {
		// An entry that only carries a feature's previous geometry is not counted as a looked-up row.
		isRow := !l.Given || l.Version != nil
		if isRow && !IsRefusedLookup(l.Unreadable) && !LacksFeature(l.Unreadable) {
			p.metrics.LookupRows.WithLabelValues(string(l.Feature.Status)).Inc()
		}
	}
	return n, nil
}
