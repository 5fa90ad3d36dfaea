package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Parker parks rows that cannot be published. Later rows of their aggregates wait behind them. Only the loop's goroutine calls a
// Parker.
type Parker interface {
	// Load reads the parked rows. It is called before the first row of a session.
	Load(ctx context.Context) error
	// Arrived shows the Parker a row from the slot, before that is published, skipped or parked. A row may be shown several times.
	Arrived(r *inflight.Row, now time.Time)
	// IsParked reports whether a row that the slot sends again is parked already.
	IsParked(r *inflight.Row) bool
	// MustWait reports whether a row has to wait behind a parked one.
	MustWait(r *inflight.Row) bool
	// HasParked reports whether rows of a table are parked.
	HasParked(o *source.Outbox) bool
	// IsFull reports whether there is no room to park another row.
	IsFull() bool
	// Park parks a row that cannot be published or has to wait. The publisher has reserved it.
	Park(r *inflight.Row, now time.Time)
	// Refused parks a row that the stream or the client has refused permanently, and the rows behind it in its aggregate.
	Refused(r *inflight.Row, now time.Time)
	// TakeOutOfOrder publishes or parks a row that PublishOutOfOrder has sent through the transformer.
	TakeOutOfOrder(r *inflight.Row, now time.Time)
	// Stored handles a row from PublishOutOfOrder once its stream has stored it.
	Stored(r *inflight.Row, now time.Time)
	// Step starts the background jobs that are due.
	Step(now time.Time)
	// Checkpoint returns what the next session must find in the bucket of parked rows.
	Checkpoint() publish.Parked
	// Show updates metrics and health.
	Show()
}

// A Parker uses the methods below.

// ReserveBucketWrite returns a row for writing to the bucket of parked rows. No checkpoint covers what is published after it
// until it is sent and stored. Writes with the same lane are stored in order. The caller must pass the row to Send, or give it back with
// Publisher.MarkDone and FinishRow.
func (s *Session) ReserveBucketWrite(lane []byte) *inflight.Row {
	r := s.Resources.Pool.Get()
	r.Pub.OutOfOrder = true
	r.Pub.Stream = s.bucket
	r.Pub.Varies = true
	r.Pub.Aggregate = append(r.Pub.Aggregate[:0], lane...)
	s.budget.AddInLoop([]inflight.Item{{Row: r}})
	s.Publisher.Reserve(&r.Pub)
	return r
}

// Send sends a row from ReserveBucketWrite after its message was filled.
func (s *Session) Send(r *inflight.Row, now time.Time) {
	s.budget.Grow(r)
	s.Publisher.Enqueue(&r.Pub, now)
}

// PublishOutOfOrder publishes a row that does not come from the slot. The row passes through the transformer, and then to
// Parker.TakeOutOfOrder.
func (s *Session) PublishOutOfOrder(r *inflight.Row) {
	r.Pub.Size = r.Memory()
	s.budget.Add(r.Pub.Size)
	s.transformer.outOfOrder.Put(inflight.Item{Row: r})
}

// IsStored reports whether the row's event is in its stream, in the part that the session has read. It changes r as Preparer.SkipStored
// does. It uses the transformer's state, so it may only be called before that runs, as Parker.Load does.
func (s *Session) IsStored(r *inflight.Row) bool {
	s.transformer.Identify(r)
	return s.transformer.SkipStored(r)
}

// HasDispatched reports whether Parker.Arrived has been shown every row that was committed before an LSN. Any goroutine may call it.
func (s *Session) HasDispatched(upto decoder.LSN) bool {
	return decoder.LSN(s.dispatched.Load()) >= upto
}

// IsParkingFull reports whether rows from the slot wait for room to be parked. Any goroutine may call it.
func (s *Session) IsParkingFull() bool { return s.parkingFull.Load() }

// Saved returns the last checkpoint that was written to NATS.
func (s *Session) Saved() publish.Checkpoint { return s.saved }

// IsReplay reports whether the session publishes the rows that the streams lack, before those of the slot.
func (s *Session) IsReplay() bool { return s.o.Mode == ModeReplay }

// ConfirmLoss calls publish.ConfirmLoss. After check has reported a loss once, no LSN is confirmed until it finds none.
func (s *Session) ConfirmLoss(ctx context.Context, check func(context.Context) error) error {
	return s.streamChecker.ConfirmTwice(ctx, check)
}
