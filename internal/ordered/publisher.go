// Package ordered stores rows in JetStream: each once, and the rows of an aggregate in order. It decides which message
// is sent when, matches acknowledgements, and tracks up to where every row is stored.
package ordered

import (
	"hash/maphash"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Sender sends one message. It must not retain the message after PublishMsg returns, because the message's memory is
// reused. If publish.Classify calls the returned error Transient, the message may have been sent. After any other
// error, it was not sent.
type Sender interface {
	PublishMsg(m *nats.Msg) error
}

// Options limits what is in flight. Fields that are zero get default values.
type Options struct {
	// MaxInFlight limits the messages that are sent and not yet acknowledged.
	MaxInFlight int
	// MaxInFlightBytes limits the total size of the messages in flight. A row that exceeds the limit by itself is sent
	// when nothing else is in flight.
	MaxInFlightBytes int64
	// AckTimeout is how long to wait for an acknowledgement. After that, it is unknown whether the message was stored.
	AckTimeout time.Duration
	// MaxUncovered limits the rows that were sent and that no saved checkpoint covers yet. A restart has to read their
	// messages back from the stream, so this limit keeps a restart short. Rows with OutOfOrder may exceed it.
	MaxUncovered int
	// Single makes the publisher send each message by itself, and never in an atomic batch of JetStream.
	Single bool
	// MaxAhead is a higher limit that replaces MaxUncovered while the oldest row is stuck, because it waits for a
	// consumer or for another stream that refuses messages. No checkpoint can advance then, so MaxUncovered would stop
	// all other rows too. With 0, MaxUncovered always applies.
	MaxAhead int
}

func (o *Options) setDefaults() {
	if o.MaxInFlight <= 0 {
		o.MaxInFlight = 4096
	}
	if o.MaxInFlightBytes <= 0 {
		o.MaxInFlightBytes = 64 << 20
	}
	if o.AckTimeout <= 0 {
		o.AckTimeout = 5 * time.Second
	}
	if o.MaxUncovered <= 0 {
		o.MaxUncovered = 16384
	}
}

// Publisher stores rows and keeps the order within each aggregate, as a broker does within a partition key. Each
// aggregate has at most one message or one batch in flight. For example, given rows A1, A2 and B1 of the aggregates A
// and B, and no batches, it sends A1 and B1 at once, and A2 when A1 is acknowledged.
//
// Only one goroutine may use a Publisher, and that goroutine passes in the current time. Publisher takes no locks and
// never waits.
//
// If a stream refuses a message temporarily, the message is sent again with the same id. That stream then gets one
// message at a time, until it accepts a message. If it is unknown whether a message was stored, nothing more is sent
// until the caller has read the streams and has called Resolve.
type Publisher struct {
	sender Sender
	opts   Options
	seed   maphash.Seed

	// queues holds the queue of each aggregate that has rows, by the hash of its key.
	queues map[uint64]*aggregateQueue
	// spare is a list of empty queues for reuse, linked by next.
	spare *aggregateQueue

	// noConsumer holds the queues that wait for a consumer. Their stream keeps a message only if a consumer wants it,
	// so it would drop their first row.
	noConsumer queueList
	// releaseAt is when to check again whether the queues in noConsumer have a consumer.
	releaseAt time.Time
	// Rows whose number (Row.ord) is below exemptBelow may be sent although MaxUncovered is reached: see
	// mayExceedUncovered.
	exemptBelow uint64

	inFlight inFlightTable
	tracker  ackTracker
	// waiting counts the rows in the queues that are not in flight.
	waiting int

	// halted is set once Halt was called.
	halted bool
	// uncertain is the reason, such as a timeout, why it is unknown whether some messages were stored. While it is not
	// empty, nothing is sent.
	uncertain string
	// broken is set if the NATS client has refused to send a message. Nothing is sent until the caller has passed that
	// message's row to Remove.
	broken *SendError

	// headers is reused for the headers of each message of a batch.
	headers []event.Header
	// answered is reused for the result of Ack.
	answered []*Row

	out   outgoing
	stats Stats
}

// New returns a publisher that sends through s. Each message asks for its acknowledgement on the subject
// "<inbox>.<entry>.<token>", by which Ack finds the message's row.
func New(s Sender, inbox string, o Options) *Publisher {
	o.setDefaults()
	return &Publisher{
		sender:   s,
		opts:     o,
		seed:     maphash.MakeSeed(),
		queues:   make(map[uint64]*aggregateQueue),
		inFlight: newInFlightTable(inbox, o.MaxInFlight),
		tracker:  newAckTracker(o.MaxUncovered, o.MaxInFlight),
		stats:    Stats{Retries: make(map[string]uint64)},
	}
}

// Open registers a stream for the session. cp is the checkpoint from which the session starts, or nil if there is none.
// t is the stream's tail: the messages after the stream sequence that cp records for this stream. Open must be called
// before the first Add or Skip for the stream.
func (p *Publisher) Open(cp *publish.Checkpoint, t *publish.Tail) {
	var none publish.Checkpoint
	if cp == nil {
		cp = &none
	}
	p.tracker.open(t, cp.Streams[t.Stream.Name], cp.Position)
}

// Add queues a row for sending. Rows must be added in the order of their positions, because checkpoints cover them in
// the order of adding. A row with OutOfOrder may be added at any time.
func (p *Publisher) Add(r *Row, now time.Time) {
	p.Reserve(r)
	p.enqueue(r, now)
}

// enqueue appends a row, which the tracker already has, to the queue of its aggregate.
func (p *Publisher) enqueue(r *Row, now time.Time) {
	p.waiting++
	if r.Bulk {
		r.acks.pace.bulkUntil = now.Add(backlogExpiry)
	}
	r.acks.pace.choose(r.acks.inFlight+p.backlogOf(r.acks), now)

	key := maphash.Bytes(p.seed, r.Aggregate)
	q := p.queues[key]
	if q == nil {
		q = p.newQueue(key)
	}
	r.queue = q
	q.push(r)
	if q.ready {
		q.head.acks.ready.rows++
	}
	if q.head != r {
		return
	}
	p.makeReady(q)
	// Send at once, unless this stream's rows are being collected into batches and a message is in flight. Then the
	// next Tick or Ack sends this row together with the rows that are added meanwhile.
	if !p.gathers(r.acks) || r.acks.inFlight == 0 {
		p.pump(now)
	}
}

// Halt stops all sending permanently. Messages in flight may still be acknowledged.
func (p *Publisher) Halt() { p.halted = true }

// Skip is called instead of Add for a row that the checkpoint does not cover, but that its stream holds already. Until
// a checkpoint covers the row, the stream sequence that checkpoints record stays before the row's message. So after
// another crash, the next session finds the message again, and skips the row too.
func (p *Publisher) Skip(s *publish.Stream, at event.Position) {
	p.tracker.skip(s, at)
	// More rows than MaxUncovered allows are stored already, so an earlier session has sent them ahead of a stuck row.
	// The rows that they have overtaken are exempt from the limit, or each would need a checkpoint of its own.
	if p.opts.MaxAhead > 0 && p.tracker.uncovered > p.tracker.limit {
		p.exemptBelow = p.tracker.end
	}
}

// Ack handles a message that the inbox has received, which is JetStream's answer to a published message. It returns the
// rows that are now stored: one row, or all rows of a batch. The slice is valid until the next call. It is empty if the
// answer came too late, if the rows will be sent again, or if only the first of a row's two messages (Row.First) is
// stored.
//
// If an error concerns a row, Ack returns that row together with the error. The row is not Done, and the later rows of
// its aggregate wait. publish.Classify says what the error means. After a *DuplicateError, call Confirm, Again or
// Rename.
//
// Two errors come without a row: a *publish.ForeignAckError if a stream of another JetStream domain has answered, and a
// *publish.ForgedAckError if a message gets a second answer that differs from the first. Ack detects both even if the
// message is no longer in flight.
func (p *Publisher) Ack(m *nats.Msg, now time.Time) ([]*Row, error) {
	a := p.inFlight.find(m.Subject)
	if a == nil {
		p.stats.Late++
		return nil, nil
	}
	ack, err := readAck(m)
	// Over a leaf node, a message reaches the streams of all JetStream domains, so the wrong domain may answer.
	if s := a.stream; err == nil && string(ack.domain) != s.Domain() {
		return nil, &publish.ForeignAckError{
			Subject: strings.Join(s.Subjects, ", "), Want: inDomain(s.Name, s.Domain()), Got: inDomain(string(ack.stream), string(ack.domain)),
		}
	}

	before := a.answer
	a.answer = outcome(ack.seq)
	if err != nil {
		a.answer = refused
	}
	r := a.row
	switch {
	case before != 0 && before != a.answer:
		return nil, &publish.ForgedAckError{Inbox: p.inFlight.inbox}
	case r == nil:
		p.stats.Late++
		return nil, nil
	case r.batch != nil:
		return p.ackBatch(r, ack, err, now), nil
	case err != nil:
		return p.refuse(r, err, now)
	}

	if string(ack.stream) != r.Stream.Name {
		p.takeOutOfFlight(r)
		return p.answerWith(r), &publish.ForeignAckError{Subject: r.Outgoing().Subject, Want: r.Stream.Name, Got: string(ack.stream)}
	}
	if ack.duplicate {
		p.takeOutOfFlight(r)
		return p.answerWith(r), &DuplicateError{Row: r, Seq: ack.seq}
	}

	r.acks.pace.measure(1, r.sentAt, r.acks.inFlight, p.backlogOf(r.acks), now)
	if !p.succeeded(r, ack.seq, ack.duplicate, now) {
		return nil, nil
	}
	return p.answerWith(r), nil
}

// answerWith returns r as the only result of Ack, without allocating.
func (p *Publisher) answerWith(r *Row) []*Row {
	p.answered = append(p.answered[:0], r)
	return p.answered
}

// Confirm records a duplicate as stored. Call it for a row that Ack has returned with a *DuplicateError, after
// VerifyDuplicate has found that the stored message is this row's own. It reports whether the row is done, which it is
// not if the duplicate was only the first of the row's two messages.
func (p *Publisher) Confirm(r *Row, seq uint64, now time.Time) (done bool) {
	return p.succeeded(r, seq, true, now)
}

// succeeded records that the stream has stored the message that was last sent for r, and reports whether the row is
// done. If that message was r.First, the row is not done, and r.Msg is sent next.
func (p *Publisher) succeeded(r *Row, seq uint64, duplicate bool, now time.Time) (done bool) {
	r.acks.window.succeeded(r, p.opts.MaxInFlight)
	if r.Outgoing() == &r.Msg {
		r.Duplicate = duplicate
		p.complete(r, seq)
	} else {
		if r.inFlight {
			p.takeOutOfFlight(r)
		}
		p.begun(r, seq)
		// The retry list has priority, so this half-stored row is finished before other rows begin.
		r.acks.retry.pushBack(r.queue)
	}
	p.pump(now)
	return r.Done
}

// begun records that r.First, the first of the row's two messages, is stored at the stream sequence seq.
func (p *Publisher) begun(r *Row, seq uint64) {
	r.Begun = true
	r.outcomeUnknown = false
	p.tracker.acked(r, seq, r.First.ID)
}

// Again resends a row that Ack has returned with a *DuplicateError, although the stream does not hold the row. Call it
// if VerifyDuplicate has returned ErrForgotten, or Rename has returned false. The stream stores the row once the
// message id has left its duplicate window.
func (p *Publisher) Again(r *Row, now time.Time) {
	r.acks.retry.pushBack(r.queue)
	p.pump(now)
}

// Rename resends a row under a new message id, which contains at. That may be zero, but must be the same whenever the row is sent, or
// the stream could store the row twice. Call it for a row that Ack has returned with a *DuplicateError, after VerifyDuplicate has
// found that the stored message with this id is a different event. Rename returns false, and sends nothing, if the row was renamed
// before. Such a row has to wait until the id has left the stream's duplicate window.
func (p *Publisher) Rename(r *Row, at event.Position, now time.Time) bool {
	own := event.OwnMsgID(r.Msg.ID)
	if own != r.Msg.ID {
		return false
	}
	r.Msg.SetID(event.MsgIDAt(own, at))
	if r.First != nil {
		r.First.SetID(r.Msg.ID + event.LeftMark)
	}
	p.Again(r, now)
	return true
}

// Tick sends the messages that are due. If an acknowledgement is overdue, Tick stops all sending instead, until the
// caller has called Resolve. An error is a *SendError, and every Tick returns the same error until the caller passes
// its row to Remove.
func (p *Publisher) Tick(now time.Time) error {
	if r := p.inFlight.first; r != nil && p.uncertain == "" && now.Sub(r.sentAt) >= p.opts.AckTimeout {
		p.stats.Timeouts++
		p.becomeUncertain(publish.ReasonTimeout)
	}
	p.resumeWithConsumer(now)
	p.pump(now)
	if p.broken != nil {
		return p.broken
	}
	return nil
}

// refuse handles an answer that is an error. After a transient error, the row is queued for a retry. Any other error is
// returned, together with the row.
func (p *Publisher) refuse(r *Row, err error, now time.Time) ([]*Row, error) {
	class, reason := publish.Classify(err)
	p.takeOutOfFlight(r)
	if class != publish.Transient {
		return p.answerWith(r), err
	}
	p.stats.Retries[reason]++
	if reason == publish.ReasonDuplicateInProcess && !r.outcomeUnknown {
		// The stream is still processing an earlier message with this id, which may get stored. Its duplicate window
		// protects the row from now on, so this moment counts as the last look at the stream.
		r.outcomeUnknown, r.lookedUp = true, now
	}
	r.acks.retry.pushBack(r.queue)
	r.acks.window.failed(r, reason, now)
	p.pump(now)
	return nil, nil
}

// takeOutOfFlight removes r from the messages in flight and leaves it at the head of its queue.
func (p *Publisher) takeOutOfFlight(r *Row) {
	p.inFlight.remove(r)
	p.waiting++
}

// complete records that r is stored at the stream sequence seq, which is 0 if it is not known, and removes r from the
// queue of its aggregate. r must be the first row of that queue, and the queue must not be waiting in the ready, retry
// or noConsumer collections. r.queue and r.acks are nil afterwards.
func (p *Publisher) complete(r *Row, seq uint64) {
	if r.inFlight {
		p.takeOutOfFlight(r)
	}
	p.waiting--
	r.Done = true
	r.Seq = seq
	p.stats.Stored++
	if r.Duplicate {
		p.stats.Duplicates++
	}
	p.tracker.done(r, seq)
	p.advance(r.queue)
}

// advance removes the completed row at the head of a queue. The next row becomes ready, unless it is in flight in the
// same batch.
func (p *Publisher) advance(q *aggregateQueue) {
	r := q.pop()
	r.queue, r.acks = nil, nil
	if q.head == nil {
		p.removeQueue(q)
	} else if !q.head.inFlight {
		p.makeReady(q)
	}
}

// makeReady makes the first row of a queue ready to be sent.
func (p *Publisher) makeReady(q *aggregateQueue) {
	// A row of a refused or interrupted batch may be stored already, so it is sent as a retry.
	if q.head.outcomeUnknown {
		q.head.acks.retry.pushBack(q)
	} else {
		q.head.acks.ready.push(q)
	}
}

// removeQueue removes an empty queue and keeps its memory for reuse.
func (p *Publisher) removeQueue(q *aggregateQueue) {
	delete(p.queues, q.key)
	q.next = p.spare
	p.spare = q
}

func (p *Publisher) newQueue(key uint64) *aggregateQueue {
	q := p.spare
	if q == nil {
		q = new(aggregateQueue)
	} else {
		p.spare = q.next
	}
	*q = aggregateQueue{key: key}
	p.queues[key] = q
	return q
}
