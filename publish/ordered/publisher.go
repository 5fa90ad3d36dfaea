// Package ordered stores rows in JetStream: each once, and the rows of an aggregate in order. It decides which message is sent
// when, matches acknowledgements, and tracks up to where every row is stored.
package ordered

import (
	"hash/maphash"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Sender sends one message. It must not retain the message after PublishMsg returns, because its memory is reused. After an error
// that Classify calls Transient, the message may have been sent; after any other error it was not.
type Sender interface {
	PublishMsg(m *nats.Msg) error
}

// Options limits what is in flight. Fields that are zero get default values.
type Options struct {
	// MaxInFlight limits the messages that are sent and not yet acknowledged.
	MaxInFlight int
	// MaxInFlightBytes limits the sum of their sizes. A larger row is sent alone.
	MaxInFlightBytes int64
	// AckTimeout is the time without an answer after which an outcome is unknown.
	AckTimeout time.Duration
	// MaxUncovered limits the sent rows that no checkpoint covers, which a restart has to read back. OutOfOrder rows may exceed it.
	MaxUncovered int
	// Single turns atomic batches off.
	Single bool
	// MaxAhead is a higher MaxUncovered that applies while the oldest row waits for a consumer or for another stream. With 0, there is
	// none.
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

// Publisher stores rows and keeps the order within each aggregate, as a broker does within a partition key. Of each aggregate, at
// most one message or one batch is in flight. Only one goroutine may use it, and it passes in the current time. Publisher takes
// no locks and never waits.
//
// A message that was refused temporarily is sent again with the same id, one message at a time until one succeeds. Once an
// outcome is unknown, nothing is sent until the owner has read what the streams hold and calls Resolve.
type Publisher struct {
	sender Sender
	opts   Options
	seed   maphash.Seed

	// queues holds the queue of each aggregate that has rows, by the hash of its key.
	queues map[uint64]*aggregateQueue
	// spare is a list of empty queues for reuse, linked by next.
	spare *aggregateQueue

	// noConsumer holds the queues whose first row the stream would drop, because it has no consumer for it.
	noConsumer queueList
	// releaseAt is when those queues are examined next.
	releaseAt time.Time
	// exemptBelow is the row number below which MaxUncovered does not apply: see mayExceedUncovered.
	exemptBelow uint64

	inFlight inFlightTable
	tracker  ackTracker
	// waiting counts the rows in the queues that are not in flight.
	waiting int

	// halted is set once Halt was called.
	halted bool
	// uncertain says why outcomes are unknown. While it is set, nothing is sent.
	uncertain string
	// broken is set if the client has refused a message. Nothing is sent until its row is removed.
	broken *SendError

	// headers is reused for the headers of each message of a batch.
	headers []event.Header
	// answered is reused for the result of Ack.
	answered []*Row

	out   outgoing
	stats Stats
}

// New returns a publisher that sends through s and asks for acknowledgements at "<inbox>.<entry>.<token>".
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

// Open registers a stream for the session. cp is the checkpoint from which the session starts, nil if there is none, and t is the
// tail that was read after the checkpoint's mark. Open must be called before the first Add or Skip for the stream.
func (p *Publisher) Open(cp *publish.Checkpoint, t *publish.Tail) {
	var none publish.Checkpoint
	if cp == nil {
		cp = &none
	}
	p.tracker.open(t, cp.Streams[t.Stream.Name], cp.Normalized().Position)
}

// Add queues a row for sending. Rows must be added in the order of their positions, because checkpoints cover them in the order
// of adding. A row with OutOfOrder may be added at any time.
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
	if !p.gathers(r.acks) || r.acks.inFlight == 0 { // otherwise the rows that are added with it are sent together, by Tick or Ack
		p.pump(now)
	}
}

// Halt stops all sending permanently. Messages in flight may still be acknowledged.
func (p *Publisher) Halt() { p.halted = true }

// Skip is called instead of Add for a row after the checkpoint that its stream already holds. Until a checkpoint covers the row,
// the stream's mark stays before its message, so that the next session reads the message too.
func (p *Publisher) Skip(s *publish.Stream, at event.Position) {
	p.tracker.skip(s, at)
	if p.opts.MaxAhead > 0 && p.tracker.uncovered > p.tracker.limit { // an earlier session has passed rows
		p.exemptBelow = p.tracker.end
	}
}

// Ack handles an acknowledgement, which is a message that the inbox has received. It returns the rows that are now stored: one,
// or those of a batch. It returns none if the answer came too late, if the rows will be sent again, or if only a row's First is
// stored. If an error concerns a row, Ack returns that row, which is not Done, and its queue stops. Classify returns what the
// error means. After a *DuplicateError, call Confirm, Again or Rename. The slice is valid until the next call.
//
// Two errors come without a row: a *publish.ForeignAckError for another JetStream domain, and a *publish.ForgedAckError for a second,
// different answer. Both are checked also for a message that is no longer in flight.
func (p *Publisher) Ack(m *nats.Msg, now time.Time) ([]*Row, error) {
	a := p.inFlight.find(m.Subject)
	if a == nil {
		p.stats.Late++
		return nil, nil
	}
	ack, err := readAck(m)
	if s := a.stream; err == nil && string(ack.domain) != s.Domain() { // over a leaf node, a message reaches the streams of all domains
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
	p.prefetchAfter(r)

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

// Confirm continues with a row that Ack returned with a *DuplicateError, after VerifyDuplicate has found that the message is the
// row's own. It reports whether that completes the row.
func (p *Publisher) Confirm(r *Row, seq uint64, now time.Time) (done bool) {
	return p.succeeded(r, seq, true, now)
}

// succeeded records that the message of r that was sent last is stored, and reports whether that completes the row.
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
		r.acks.retry.pushBack(r.queue) // finish rows whose First is stored before starting others
	}
	p.pump(now)
	return r.Done
}

// begun records that r's First is stored at a stream sequence.
func (p *Publisher) begun(r *Row, seq uint64) {
	r.Begun = true
	r.outcomeUnknown = false
	p.tracker.acked(r, seq, r.First.ID)
}

// Again resends a row that Ack returned with a *DuplicateError and that is not stored: VerifyDuplicate returned ErrForgotten, or
// Rename returned false. The stream stores the row once it has forgotten the id.
func (p *Publisher) Again(r *Row, now time.Time) {
	r.acks.retry.pushBack(r.queue)
	p.pump(now)
}

// Rename resends a row that Ack returned with a *DuplicateError under a new id, which contains the row's position. It is for a
// row whose id the stream holds with another event, as VerifyDuplicate has found. It returns false for a row that has no position
// or was renamed before: such a row has to wait until the stream forgets the id.
func (p *Publisher) Rename(r *Row, now time.Time) bool {
	own := event.OwnMsgID(r.Msg.ID)
	if r.Position.IsZero() || own != r.Msg.ID {
		return false
	}
	r.Msg.SetID(event.MsgIDAt(own, r.Position))
	if r.First != nil {
		r.First.SetID(r.Msg.ID + event.LeftMark)
	}
	p.Again(r, now)
	return true
}

// Tick declares overdue outcomes unknown and sends what is due. Its error is a *SendError. Tick returns it again until Remove is
// called for the row.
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

// Next returns when Tick will have something to do. It is zero if only an acknowledgement or another call can change anything.
func (p *Publisher) Next() time.Time {
	if p.uncertain != "" {
		return time.Time{}
	}
	var next time.Time
	if r := p.inFlight.first; r != nil {
		next = r.sentAt.Add(p.opts.AckTimeout)
	}
	consider := func(due time.Time) {
		if !due.IsZero() && (next.IsZero() || due.Before(next)) {
			next = due
		}
	}
	for _, d := range p.tracker.streams {
		if d.retry.first != nil && d.inFlight < d.window.size && p.inFlight.rows < p.opts.MaxInFlight {
			consider(d.window.notBefore)
		}
	}
	if p.noConsumer.first != nil {
		consider(p.releaseAt)
	}
	return next
}

// refuse handles an answer that is an error. After a transient error the row is queued for a retry; any other is returned.
func (p *Publisher) refuse(r *Row, err error, now time.Time) ([]*Row, error) {
	class, reason := publish.Classify(err)
	p.takeOutOfFlight(r)
	if class != publish.Transient {
		return p.answerWith(r), err
	}
	p.stats.Retries[reason]++
	if reason == publish.ReasonDuplicateInProcess && !r.outcomeUnknown {
		r.outcomeUnknown, r.lookedUp = true, now // the stream remembers the id from now on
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

// complete records r as stored at a stream sequence, 0 if that is not known, and removes it from its queue. r must be the head of the
// queue, and the queue must be in no list or heap. r.queue and r.acks are nil afterwards.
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

// advance removes the completed row at the head of a queue. The next row becomes ready, unless it is in flight in the same batch.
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
	if q.head.outcomeUnknown { // it was in a batch that was refused or interrupted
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
