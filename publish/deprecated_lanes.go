package publish

import (
	"errors"
	"hash/maphash"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
)

// Package ordered imports this package, so Lanes forwards to a generated, unexported copy of it.
//go:generate ../scripts/bundle.sh

// Sender sends one message.
//
// Deprecated: Use ordered.Sender.
type Sender interface {
	PublishMsg(m *nats.Msg) error
}

// LaneOptions limits what is in flight.
//
// Deprecated: Use ordered.Options.
type LaneOptions struct {
	MaxInFlight      int
	MaxInFlightBytes int64
	AckTimeout       time.Duration
	MaxUncovered     int
}

// Progress is what the next checkpoint may record.
//
// Deprecated: Use ordered.Progress, in which Upto is FinishedRows and W is Position.
type Progress struct {
	Upto  uint64
	W     event.Position
	Marks map[string]Mark
}

// Stats holds the counters of Lanes.
//
// Deprecated: Use ordered.Stats.
type Stats struct {
	Sent, Stored, Duplicates, Late, Timeouts uint64
	Retries                                  map[string]uint64
}

// SendError means that the client refused to send a message.
//
// Deprecated: Use ordered.SendError.
type SendError struct {
	Row *Row
	Err error
}

func (e *SendError) Error() string { return (&orderedSendError{Err: e.Err}).Error() }
func (e *SendError) Unwrap() error { return e.Err }

// Lanes stores rows, and keeps the order within each aggregate. It sends no batches.
//
// Deprecated: Use ordered.Publisher, which documents the methods.
type Lanes struct {
	p    *orderedPublisher
	rows map[*Row]*orderedRow // the publisher's copy of each row that is not done; its Owner is the caller's row
}

// NewLanes returns lanes that send through s and ask for acknowledgements below inbox.
//
// Deprecated: Use ordered.New.
func NewLanes(s Sender, inbox string, o LaneOptions) *Lanes {
	options := orderedOptions{
		MaxInFlight: o.MaxInFlight, MaxInFlightBytes: o.MaxInFlightBytes, AckTimeout: o.AckTimeout, MaxUncovered: o.MaxUncovered,
		Single: true, // Ack can return only one row
	}
	return &Lanes{p: orderedNew(s, inbox, options), rows: make(map[*Row]*orderedRow)}
}

// with calls f with the publisher's copy of r, and updates r afterwards.
func (l *Lanes) with(r *Row, f func(*orderedRow)) {
	o := l.rows[r]
	if o == nil {
		o = new(orderedRow)
		l.rows[r] = o
	}
	o.Row = *r
	o.Owner = r
	f(o)
	l.update(o)
}

// update writes the publisher's copies back to the caller's rows, and returns those.
func (l *Lanes) update(copies ...*orderedRow) (rows []*Row) {
	for _, o := range copies {
		r, _ := o.Owner.(*Row)
		owner := r.Owner
		*r = o.Row
		r.Owner = owner
		if r.Done {
			delete(l.rows, r)
		}
		rows = append(rows, r)
	}
	return rows
}

// Add is Publisher.Add.
func (l *Lanes) Add(r *Row, now time.Time) { l.with(r, func(o *orderedRow) { l.p.Add(o, now) }) }

// SetAside is Publisher.Reserve.
func (l *Lanes) SetAside(r *Row) { l.with(r, l.p.Reserve) }

// Kept is Publisher.MarkDone.
func (l *Lanes) Kept(r *Row) { l.with(r, l.p.MarkDone) }

// Requeue is Publisher.Enqueue.
func (l *Lanes) Requeue(r *Row, now time.Time) {
	l.with(r, func(o *orderedRow) { l.p.Enqueue(o, now) })
}

// Withdraw is Publisher.Remove.
func (l *Lanes) Withdraw(r *Row) (rows []*Row) {
	l.with(r, func(o *orderedRow) { rows = l.update(l.p.Remove(o)...) })
	return rows
}

// Again is Publisher.Again.
func (l *Lanes) Again(r *Row, now time.Time) { l.with(r, func(o *orderedRow) { l.p.Again(o, now) }) }

// Confirm is Publisher.Confirm.
func (l *Lanes) Confirm(r *Row, seq uint64, now time.Time) (done bool) {
	l.with(r, func(o *orderedRow) { done = l.p.Confirm(o, seq, now) })
	return done
}

// Ack is Publisher.Ack.
func (l *Lanes) Ack(m *nats.Msg, now time.Time) (*Row, error) {
	rows, err := l.p.Ack(m, now)
	if len(rows) == 0 {
		return nil, err
	}
	r := l.update(rows[0])[0]
	if duplicate, ok := errors.AsType[*orderedDuplicateError](err); ok {
		return r, &DuplicateError{Row: r, Seq: duplicate.Seq}
	}
	return r, err
}

// Tick is Publisher.Tick.
func (l *Lanes) Tick(now time.Time) error {
	err := l.p.Tick(now)
	if refused, ok := errors.AsType[*orderedSendError](err); ok {
		return &SendError{Row: l.update(refused.Row)[0], Err: refused.Err}
	}
	return err
}

// Resolve is Publisher.Resolve.
func (l *Lanes) Resolve(tails []*Tail, now time.Time) []*Row {
	return l.update(l.p.Resolve(tails, now)...)
}

// Holds reports whether rows of an aggregate were added and are not done.
func (l *Lanes) Holds(aggregate []byte) bool {
	return l.p.queues[maphash.Bytes(l.p.seed, aggregate)] != nil
}

// Hottest returns the aggregate that has the most rows, as "type/id", and their number.
func (l *Lanes) Hottest() (aggregate string, rows int) {
	for _, queue := range l.p.queues {
		if queue.rows <= rows {
			continue
		}
		header := nats.Header{}
		for _, h := range queue.head.Msg.Headers {
			header.Add(h.Name, h.Value)
		}
		aggregate, rows = header.Get(event.HeaderAggregateType)+"/"+header.Get(event.HeaderAggregateID), queue.rows
	}
	return aggregate, rows
}

// Progress is Publisher.Progress.
func (l *Lanes) Progress() Progress {
	p := l.p.Progress()
	return Progress{Upto: p.FinishedRows, W: p.Position, Marks: p.Marks}
}

// Stats is Publisher.Stats.
func (l *Lanes) Stats() Stats {
	s := l.p.Stats()
	return Stats{Sent: s.Sent, Stored: s.Stored, Duplicates: s.Duplicates, Late: s.Late, Timeouts: s.Timeouts, Retries: s.Retries}
}

// Open is Publisher.Open.
func (l *Lanes) Open(cp *Checkpoint, t *Tail) { l.p.Open(cp, t) }

// Skip is Publisher.Skip.
func (l *Lanes) Skip(s *Stream, p event.Position) { l.p.Skip(s, p) }

// Halt is Publisher.Halt.
func (l *Lanes) Halt() { l.p.Halt() }

// Next is Publisher.Next.
func (l *Lanes) Next() time.Time { return l.p.Next() }

// Covered is Publisher.Covered.
func (l *Lanes) Covered(upto uint64, now time.Time) { l.p.Covered(upto, now) }

// CheckpointDue is Publisher.CheckpointDue.
func (l *Lanes) CheckpointDue() bool { return l.p.CheckpointDue() }

// Highest is Publisher.Highest.
func (l *Lanes) Highest(s *Stream) Mark { return l.p.Highest(s) }

// InFlight is Publisher.InFlight.
func (l *Lanes) InFlight() (messages int, bytes int64) { return l.p.InFlight() }

// Waiting is Publisher.Waiting.
func (l *Lanes) Waiting() int { return l.p.Waiting() }

// Ready is Publisher.Ready.
func (l *Lanes) Ready() int { return l.p.Ready() }

// Idle is Publisher.Idle.
func (l *Lanes) Idle() bool { return l.p.Idle() }

// Probing is Publisher.Probing.
func (l *Lanes) Probing() (reason string, since time.Time, yes bool) { return l.p.Probing() }

// Disconnected is Publisher.Disconnected.
func (l *Lanes) Disconnected(now time.Time) { l.p.Disconnected(now) }

// Uncertain is Publisher.Uncertain.
func (l *Lanes) Uncertain() (reason string, yes bool) { return l.p.Uncertain() }

// Unresolved is Publisher.Unresolved.
func (l *Lanes) Unresolved(s *Stream) (after Mark, rows int) { return l.p.Unresolved(s) }
