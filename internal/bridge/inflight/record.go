package inflight

import (
	"cmp"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Record is what an outbox yields: the values of one row, from the slot, from its table or from the bucket of parked rows.
type Record struct {
	Outbox  *source.Outbox
	Binding *event.Binding
	// Values are in the order of the binding's columns.
	Values decoder.Tuple
	Origin Origin
	// Unreadable is why the values cannot be read as configured, or nil. Those that can be read still identify the row.
	Unreadable error
	// Omitted is what was left out of a large row that was read from its table.
	Omitted outboxsql.Omitted

	// change replaces Binding and Values if it has an Action.
	change changes.Change
}

// Origin holds what is known of a row besides its values: see event.Event. It is zero for a polled row.
type Origin struct {
	Position    event.Position
	CommittedAt time.Time
	XID         uint32
	Late, Run   string
}

// LimitChanges sets the limits within which Row encodes changes. Without a call there are none.
func (p *Pool) LimitChanges(maxRow int64, maxPayload int) {
	p.maxRow.Store(maxRow)
	p.maxPayload.Store(int64(maxPayload))
}

// ChangeLimits returns what LimitChanges has set.
func (p *Pool) ChangeLimits() changes.Limits {
	return changes.Limits{MaxRow: int(p.maxRow.Load()), MaxPayload: int(p.maxPayload.Load())}
}

// Row returns the row of a record. It copies the values, never blocks, and may be called concurrently. A row that cannot be read is
// Unpublishable and keeps all columns, because a corrected mapping may need others.
func (p *Pool) Row(rec Record) *Row {
	if rec.change.Action != "" {
		e, _ := encoders.Get().(*changes.Encoder)
		defer encoders.Put(e)
		rec.Binding = rec.Outbox.Binding
		rec.Values, rec.Unreadable = e.EncodeWithin(rec.Outbox.Shape, rec.change, rec.Origin.Position, p.ChangeLimits())
	}

	r := p.Get()
	ev, from := &r.Event, &rec.Origin
	r.Outbox = rec.Outbox
	r.Pub.Position = from.Position
	// fill needs the position and the commit time for the key of a change.
	ev.Position = from.Position
	ev.CommittedAt = from.CommittedAt

	fillErr := fill(ev, rec.Binding, rec.Values) // even an unreadable row is identified by its values
	r.Unpublishable = cmp.Or(rec.Unreadable, rec.Omitted.Err, fillErr)
	r.hasOmissions = rec.Omitted.Mapped
	switch {
	case r.Unpublishable == nil:
	case rec.Omitted.Size > 0:
		r.hasOmissions = true
	default:
		r.unmapped = wholeOf(rec.Binding.Columns(), rec.Values)
	}

	ev.XID = from.XID
	ev.Late = from.Late
	ev.Run = from.Run
	if ev.Table.Changes {
		ev.CreatedAt = from.CommittedAt
		ev.SchemaVersion = featureSchema
	}
	return r
}
