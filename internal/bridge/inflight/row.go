// Package inflight holds the rows on their way from PostgreSQL to a stream, with the memory that they use.
package inflight

import (
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Row is one outbox row on its way to a stream, with its buffers. It is used again once it is finished.
type Row struct {
	Pub   ordered.Row
	Event event.Event
	// geo holds the buffers for a looked-up geometry. It is nil until first needed.
	geo *geo
	// left is the buffer that Departure returns. It is nil until first needed.
	left *event.Message
	// kept is the row's Memory while it is in the Pool.
	kept int64
	// shared means that the body of Pub.Msg is the payload of Event.
	shared bool
	Outbox *source.Outbox
	// Number identifies the row in the session's tracker. Late rows have none.
	Number uint64
	// Unpublishable is the reason why the row cannot be published; nil if it can.
	Unpublishable error
	// unmapped holds all columns if the row could not be read as configured.
	unmapped *wholeRow
	// hasOmissions means that the row was too large to be read with all that a retry may need.
	hasOmissions bool
	// Unnamed replaces the key of a row that was read from its table and has no id.
	Unnamed string
	// Admitted means that the row has passed the barrier of its published table. Postponed is set on the begin or end of a copy that is
	// finished without being stored, because its table has parked rows. It has to be published again.
	Admitted, Postponed bool
	// Screened means that the Preparer has checked whether the row is stored.
	Screened bool

	// Owner, Parked, Unfinished and Stored are for rows that do not come from the slot.

	// Owner is the record that the parker or the copier keeps of the row.
	Owner any
	// Parked means that the row comes from the bucket of parked rows.
	Parked bool
	// Unfinished is a count from which the row is subtracted when it is finished, or nil.
	Unfinished *atomic.Int64
	// Stored is called when a write to that bucket is acknowledged.
	Stored func(seq uint64, now time.Time)

	// Geometry is that of the row's feature at its version, if the transaction has written it.
	Geometry *features.Version
	// Previous is the feature's previous geometry, if it is known and was different.
	Previous *features.Version
	// Awaits names the feature and version whose change the row waits for. It is empty if there is none.
	Awaits string
}

// Departure returns the buffer for the message to subscribers of the place that the feature has left.
func (r *Row) Departure() *event.Message {
	if r.left == nil {
		r.left = new(event.Message)
	}
	return r.left
}

// FollowsFeature reports whether the changes of the row's feature come with the stream.
func (r *Row) FollowsFeature() bool {
	return r.Unpublishable == nil && r.Outbox != nil && r.Outbox.FeatureTable != nil
}

// wholeRow holds all columns of a row that could not be read as configured, so that it can be read with a corrected mapping.
type wholeRow struct {
	columns []event.Column
	values  decoder.Tuple
}

func wholeOf(columns []event.Column, values decoder.Tuple) *wholeRow {
	w := &wholeRow{columns: columns, values: make(decoder.Tuple, len(values))}
	for i, v := range values {
		w.values[i] = v
		if v.Data != nil {
			w.values[i].Data = append([]byte{}, v.Data...)
		}
	}
	return w
}

func (w *wholeRow) size() int {
	n := 0
	for i := range w.values {
		n += len(w.values[i].Data) + int(unsafe.Sizeof(w.values[i]))
	}
	return n
}

// Item is a row or a milestone, as the goroutines pass them on.
type Item struct {
	// Row is nil in a milestone.
	Row *Row
	// Milestone is an LSN that may be confirmed once every row before it is finished.
	Milestone decoder.LSN
	// LastCommit is the end of the last transaction that the milestone covers. It is 0 if that covers only the WAL of an idle server.
	LastCommit decoder.LSN
}

// NeedsLookup reports whether the item is a row whose geometry may have to be looked up.
func (it Item) NeedsLookup() bool {
	return it.Row != nil && it.Row.Outbox != nil && it.Row.Outbox.Features != nil
}

// AppendMilestone appends a milestone. Milestones without a row between them are merged, so that transactions without outbox
// rows take no memory.
func AppendMilestone(items []Item, milestone, end decoder.LSN) []Item {
	if n := len(items); n > 0 && items[n-1].Row == nil {
		last := &items[n-1]
		last.Milestone = max(last.Milestone, milestone)
		last.LastCommit = max(last.LastCommit, end)
		return items
	}
	return append(items, Item{Milestone: milestone, LastCommit: end})
}

// maxKeptBody is the memory of a row, in bytes, above which a finished row is not kept for reuse.
const maxKeptBody = 64 << 10

// maxFree is how many finished rows are kept for reuse: somewhat more than a busy stream needs at once.
const maxFree = 16384

// maxFreeBytes bounds the memory of the rows that are kept for reuse, which the budget does not count.
const maxFreeBytes = 32 << 20

// Pool keeps finished rows for reuse, because their buffers have grown to the size that the traffic needs. A sync.Pool would
// drop them at every garbage collection, and a busy bridge would allocate them again each time.
type Pool struct {
	mu   sync.Mutex
	free []*Row
	// held is the memory of the rows in free, in bytes.
	held int64

	// maxRow and maxPayload are set by LimitChanges.
	maxRow, maxPayload atomic.Int64
}

// Get returns a new or a reused row. The Event and Number of a reused row keep their old values until the caller sets them.
func (p *Pool) Get() *Row {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.free) - 1; n >= 0 {
		r := p.free[n]
		p.free[n] = nil
		p.free = p.free[:n]
		p.held -= r.kept
		return r
	}
	r := &Row{}
	r.Pub.Owner = r
	return r
}

// Put takes a finished row back. The caller must not use the row or its slices afterwards. A large row, or one beyond the pool's bounds, is
// left to the garbage collector.
func (p *Pool) Put(r *Row) {
	r.unshare()
	r.returnBody()
	if r.Pub.Size > maxKeptBody {
		return
	}

	if body := r.Pub.Msg.Body; cap(body) > slimBody+2*len(body) { // with uneven sizes, every row would grow to the largest that it has met
		r.DropMessages()
	}
	r.Pub.Reset()
	for g := range r.geo.parts {
		g.lookup = lookup.Row{}
		g.feature.Previous = nil
	}
	r.Geometry = nil
	r.Previous = nil
	r.Admitted = false
	r.Postponed = false
	r.Screened = false
	r.Unfinished = nil
	if r.left != nil {
		r.left.Reset()
	}
	r.Outbox = nil
	r.Unpublishable = nil
	r.unmapped = nil
	r.hasOmissions = false
	r.Unnamed = ""
	r.Owner = nil
	r.Parked = false
	r.Stored = nil

	r.kept = r.Memory()
	p.mu.Lock()
	defer p.mu.Unlock()
	if held := p.held + r.kept; len(p.free) < maxFree && held <= maxFreeBytes {
		p.free = append(p.free, r)
		p.held = held
	}
}

// slimBody is the largest body buffer that a row keeps while it waits for a change of its transaction.
const slimBody = 4 << 10

// Slim drops the buffers that an earlier large message has left in the row, because many rows may wait at once.
func (r *Row) Slim() {
	if cap(r.Pub.Msg.Body) > slimBody {
		r.Pub.Msg.Body = nil
		r.geo = nil
		r.left = nil
	}
}

// Shed frees the values and the message of a large row that is being parked, and only has to be finished. The budget still counts them,
// which leaves room for the entry in the bucket. Read the row's id and Content before: Shed clears them.
func (r *Row) Shed() {
	if r.Pub.Size > maxKeptBody {
		e := &r.Event
		r.Event = event.Event{Table: e.Table, Position: e.Position, CommittedAt: e.CommittedAt, Late: e.Late, Run: e.Run}
		r.geo = nil
		r.unmapped = nil
		r.dropBodies()
	}
}

// dropBodies frees the messages of a row that will not be published, if they are large.
func (r *Row) dropBodies() {
	if cap(r.Pub.Msg.Body) > maxKeptBody {
		r.DropMessages()
	}
}

// DropMessages frees the bodies of a row's messages, which must not be in flight.
func (r *Row) DropMessages() {
	r.Pub.Msg.Body = nil
	if r.left != nil {
		r.left.Body = nil
	}
}

// messageMemory returns the bytes that a message holds, without the values of its headers.
func messageMemory(m *event.Message) int {
	return cap(m.Body) + cap(m.Headers)*int(unsafe.Sizeof(event.Header{})) + len(m.Subject)
}

// rowOverhead is the memory of a row without its buffers: the struct itself, and its entries in the tracker and in the publisher.
const rowOverhead = int64(unsafe.Sizeof(Row{})) + 256

// Memory returns the bytes that the row holds. Buffers count with their capacity and not with their content, because a row keeps
// them when it is used again.
func (r *Row) Memory() int64 {
	m := &r.Pub.Msg
	held := r.Event.Size() + messageMemory(m) + cap(r.Pub.Aggregate)
	if r.shared {
		held -= cap(m.Body)
	}
	if r.left != nil { // its header values are shared with m
		held += messageMemory(r.left) + len(r.left.ID)
	}
	for g := range r.geo.parts {
		held += cap(g.feature.JSON) + int(unsafe.Sizeof(geo{}))
	}
	for _, s := range [...]*features.Version{r.Geometry, r.Previous} {
		if s != nil {
			held += len(s.Geometry) + len(s.Values)
		}
	}
	if r.unmapped != nil {
		held += r.unmapped.size()
	}
	for i := range m.Headers { // values and subject are parts of one string
		held += len(m.Headers[i].Value)
	}
	return rowOverhead + int64(held)
}

// Of returns the Row that p belongs to.
func Of(p *ordered.Row) *Row {
	r, ok := p.Owner.(*Row)
	if !ok {
		panic("inflight: row was not created by this package") // all published rows come from Pool.Get
	}
	return r
}

// HasAggregate reports whether the aggregate of a row is known.
func HasAggregate(r *Row) bool { return r.Event.AggregateID != nil && r.Event.AggregateType != nil }

// HasLeft reports whether the message for subscribers of the previous place is stored already.
func (r *Row) HasLeft() bool { return r.Pub.First != nil && r.Pub.Begun }

// Content returns the columns and values from which a parked row is published later. Without any, it is read from its table again.
func (r *Row) Content() (columns []event.Column, values decoder.Tuple) {
	switch {
	case r.hasOmissions:
		return nil, nil
	case r.unmapped != nil:
		columns, values = r.unmapped.columns, r.unmapped.values
	case r.HasLeft():
		columns, values = r.contentWithoutPrevious()
	default:
		columns, values = r.Event.Row()
	}
	return columns, r.Event.WithoutCredentials(columns, values)
}

// contentWithoutPrevious leaves out where the feature was, so that a retry does not announce its departure again.
func (r *Row) contentWithoutPrevious() ([]event.Column, decoder.Tuple) {
	ev := r.Event
	ev.PreviousKey, ev.PreviousPlace = nil, nil
	columns, values := ev.Row()
	for i, c := range columns {
		if r.isChange() && c.Name == changes.PreviousGeometryColumn {
			values[i] = decoder.Value{Kind: decoder.ValueNull}
		}
	}
	return columns, values
}
