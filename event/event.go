// Package event turns an outbox row, read from the WAL or by SQL, into an Event.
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

	ID            []byte
	Key           []byte // see AppendKey; nil without an ID
	AggregateType []byte // kind feature: the collection
	AggregateID   []byte // kind feature: the feature id
	EventType     []byte
	Version       []byte    // kind feature: the feature's version
	CreatedAt     time.Time // zero if NULL, infinite or not mapped
	Traceparent   []byte
	Tracestate    []byte // only from Java properties in the column of Traceparent
	Headers       []byte // the row's own headers: a JSON object

	Payload     []byte // kind event
	PayloadNull bool
	ContentType string // of the payload, derived from its column's type

	RoutingKey    []byte // kind feature
	SchemaVersion []byte // kind feature
	// PreviousKey is the routing key that the feature had before, or nil if it is unknown. Fill reads it from the row.
	// If it is known from another source, the caller sets it before the event is routed.
	PreviousKey []byte // kind feature
	// PreviousPlace is where the feature was before, as geometry.ParsePlace reads it. It is not validated.
	PreviousPlace []byte // kind feature

	from    *Binding
	created []byte // created_at as text, unchanged
	buf     []byte

	aggregate  []byte       // the aggregate id's column, unchanged
	properties []byte       // the traceparent's column, if it has Java properties
	inputs     []inputValue // by Binding.inputs
	values     [][]byte     // by Binding.readers
}
