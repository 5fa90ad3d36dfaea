package publish

import (
	"time"

	"github.com/tidegate-cdc/tidegate/event"
)

// Row is a message to be stored in a stream, or two (see First). The caller fills it and passes it to ordered.Publisher.Add. It
// must not touch the row again until a call returns it with Done set. Reset prepares the row for the next message.
type Row struct {
	Msg event.Message
	// First, if set, is stored before Msg, with nothing of the same aggregate in between. The row is stored when Msg is.
	First *event.Message
	// Begun is set when First is stored, in this session or, as a tail has shown, in an earlier one. It is not sent again.
	Begun  bool
	Stream *Stream
	// Aggregate is the row's event.AggregateKey. Rows with the same key are stored in the order in which they were added.
	Aggregate []byte
	// Position is zero for a row that was read from its table.
	Position event.Position
	// OutOfOrder is set for a row that is published out of order: later rows of its aggregate may be stored already.
	OutOfOrder bool
	// Missing is set if the stream is known not to have the row. If the stream calls it a duplicate, the original is gone.
	Missing bool
	// Varies is set if subject and body depend on data that was looked up, and may differ when the row is sent again.
	Varies bool
	// DerivedSubject is set if the subject is made only of values that the headers have too, so it tells no two events apart.
	DerivedSubject bool
	// VaryingHeaders are left out when the row is compared with a stored message. They come from columns that the application may
	// update, such as a count of retries.
	VaryingHeaders []event.HeaderField
	// Size is the number of bytes that the row counts against MaxInFlightBytes.
	Size int64

	Done bool
	// Owner belongs to the caller. ordered.Publisher does not use it, and Reset keeps it.
	Owner any

	// Seq is the stream sequence at which the row is stored.
	Seq uint64
	// Duplicate is set if the stream answered that it had the row already.
	Duplicate bool
	// Sent is when the row was first sent, zero if it was not.
	Sent time.Time
}

// Outgoing returns the message of the row that is to be sent next, or is in flight.
func (r *Row) Outgoing() *event.Message {
	if r.First == nil || r.Begun {
		return &r.Msg
	}
	return r.First
}

// Reset clears r and keeps its memory for reuse.
func (r *Row) Reset() {
	msg, aggregate := r.Msg, r.Aggregate[:0]
	msg.Reset()
	*r = Row{Msg: msg, Aggregate: aggregate, Owner: r.Owner}
}

// Mark identifies a message of a stream by its stream sequence and its id. MsgID is empty if only the sequence is known. In a
// checkpoint, the rows after Position that the stream holds are stored after the mark.
type Mark struct {
	Seq   uint64 `json:"seq"`
	MsgID string `json:"msg_id,omitempty"`
}
