// Package event turns an outbox row, read from the WAL or by SQL, into an Event.
//
// Only [ParseMsgID] and [MsgID] are promised to stay from one release to the next.
package event

import "time"

// Kind is the kind of an outbox.
type Kind uint8

// The kinds of outbox.
const (
	KindEvent   Kind = iota + 1 // the row carries its payload
	KindFeature                 // the row refers to a PostGIS feature by id and version
)

// String returns the name that the configuration uses.
func (k Kind) String() string {
	switch k {
	case KindEvent:
		return "event"
	case KindFeature:
		return "feature"
	}
	return "unknown"
}

// Event is one outbox row. Its byte slices are read-only, and valid until the Event is filled again. A nil slice means
// NULL or not mapped. An empty slice is an empty value.
type Event struct {
	Table *Table

	// Position is zero for a row that was read from its table.
	Position Position
	// CommittedAt is zero for a row that was read from its table.
	CommittedAt time.Time
	// XID is the row's transaction id (32 bits). It is zero for a row that was read from its table.
	XID uint32
	// Late is the reason why the row may be published after later ones of its aggregate: "initial", "repair", "replay" or
	// "parked". It is "" for a row in order.
	Late string
	// Run is the name of the deliberate redelivery that the event belongs to. Fill leaves it empty.
	Run string

	ID []byte
	// Key identifies the row: see AppendKey. It is nil without an ID.
	Key []byte
	// AggregateType is the collection for kind feature.
	AggregateType []byte
	// AggregateID is the feature's id for kind feature.
	AggregateID []byte
	EventType   []byte
	// Version is the feature's version for kind feature.
	Version []byte
	// CreatedAt is zero if the column is NULL, infinite or not mapped.
	CreatedAt   time.Time
	Traceparent []byte
	// Tracestate is set only if the column of Traceparent holds Java properties.
	Tracestate []byte
	// Headers holds the row's own headers as a JSON object.
	Headers []byte

	// Payload belongs to kind event.
	Payload     []byte
	PayloadNull bool
	// ContentType is the media type of the payload, derived from its column's type.
	ContentType string

	// The next four fields belong to kind feature.

	RoutingKey    []byte
	SchemaVersion []byte
	// PreviousKey is the routing key that the feature had before, or nil if it is unknown. Fill reads it from the row.
	// If it is known from another source, the caller sets it before the event is routed.
	PreviousKey []byte
	// PreviousPlace is where the feature was before, as geometry.ParsePlace reads it. It is not validated.
	PreviousPlace []byte

	from *Binding
	// created is the text of created_at, unchanged.
	created []byte
	scanned timestamp
	// buf is the reused memory into which the row's values are copied.
	buf []byte

	// aggregate is the value of the aggregate id's column, unchanged.
	aggregate []byte
	// properties is the value of the traceparent's column, if that holds Java properties.
	properties []byte
	// inputs has one entry for each of Binding.inputs.
	inputs []inputValue
	// values has one entry for each of Binding.readers.
	values [][]byte
}
