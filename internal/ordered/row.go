package ordered

import (
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Row is a publish.Row together with the publisher's state for it.
type Row struct {
	publish.Row
	// Bulk gives the row a low priority: newer rows of other aggregates may be sent first, and Ready does not count it. The caller must
	// limit the number of such rows itself.
	Bulk bool

	// ord is the row's number in the ackTracker.
	ord   uint64
	acks  *streamAcks
	queue *aggregateQueue
	// behind is the next row of the queue.
	behind *Row
	// prev and next are the neighbours among the rows in flight, in the order of sending.
	prev, next *Row
	// entry is the row's index in the inFlightTable.
	entry             int32
	inFlight, batched bool
	// outcomeUnknown is set if an attempt may have been stored without an acknowledgement.
	outcomeUnknown bool
	// lookedUp is when a tail was last read for a row whose outcome is unknown.
	lookedUp time.Time
	// epoch is what window.epoch was when the row was last sent.
	epoch  uint32
	sentAt time.Time
	// batch is set only on the last row of a batch in flight, and holds all of its rows.
	batch []*Row
}

// Reset clears r and keeps its memory for reuse.
func (r *Row) Reset() {
	r.Row.Reset()
	*r = Row{Row: r.Row}
}

// SetLookedUp records that an earlier process may have sent r, and that the stream did not have it at this time. If r's turn comes
// more than half a duplicate window later, the stream might no longer reject it as a duplicate. The publisher then stops sending,
// and Uncertain returns publish.ReasonStale, so that the caller reads the stream again and calls Resolve.
func (r *Row) SetLookedUp(at time.Time) { r.outcomeUnknown, r.lookedUp = true, at }

// DuplicateError means that the stream acknowledged a row's message as a duplicate. The caller must check with
// [publish.Stream.VerifyDuplicate] that the stream holds this row, and not another event with the same id.
type DuplicateError struct {
	Row *Row
	Seq uint64
}

func (e *DuplicateError) Error() string {
	return fmt.Sprintf("store message: %q is already at sequence %d of %s", e.Row.Outgoing().ID, e.Seq, e.Row.Stream.Name)
}

// SendError means that the client refused to send a message. The row stays at the head of its aggregate's queue.
type SendError struct {
	Row *Row
	Err error
}

func (e *SendError) Error() string { return "send message: " + e.Err.Error() }
func (e *SendError) Unwrap() error { return e.Err }
