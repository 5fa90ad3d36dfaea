package ordered

import (
	"strconv"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The rows of an aggregate normally wait for each other: one message, one acknowledgement. If an aggregate has many waiting rows, the
// first of them are sent together, as an atomic batch of JetStream. Such an aggregate is called busy. If single
// messages are slow, the rows of all aggregates are batched, which is called gathering (see pace).
//
// The stream stores the messages of a batch in their order. If it refuses a batch, it may still have stored a part, so the tail is read as
// after a lost connection, and the other rows are sent one by one.
const (
	// maxBatch is the most messages that a server takes in a batch, unless it is configured otherwise.
	maxBatch = 1000
	// maxBatchBytes limits the size of a batch, and maxBatchedRow that of each of its rows.
	maxBatchBytes = 4 << 20
	maxBatchedRow = 64 << 10

	// A batch is faster than single messages from this many rows on. A server that stores the stream alone writes a batch to disk first,
	// which takes milliseconds. Servers with replicas keep it in memory, and single messages take longer there.
	minBatchRows, minBatchRowsReplicated = 32, 4
	// To be busy, an aggregate must also have at least 1/share of all waiting rows. If the rows are spread over more aggregates, enough
	// single messages are in flight, and those cost the server less.
	busyShare, busyShareReplicated = 16, 256
)

// batchThresholds returns how many rows, and which share of the waiting rows, make an aggregate of a stream busy.
func batchThresholds(s *publish.Stream) (rows, share int) {
	if s.Replicas > 1 {
		return minBatchRowsReplicated, busyShareReplicated
	}
	return minBatchRows, busyShare
}

// mayBatch reports whether atomic batches may be sent to a stream now. They may not until its window has recovered from a failure.
func (p *Publisher) mayBatch(d *streamAcks) bool {
	return !p.opts.Single && d.stream.AtomicBatches && d.window.size >= p.opts.MaxInFlight
}

// gathers reports whether the rows of a stream are batched whatever their aggregates.
func (p *Publisher) gathers(d *streamAcks) bool { return d.pace.gathers && p.mayBatch(d) }

// isBusy reports whether the first rows of a ready queue are worth a batch.
func (p *Publisher) isBusy(q *aggregateQueue) bool {
	d := q.head.acks
	if !p.mayBatch(d) || !p.canBatch(q.head, d.stream) {
		return false
	}
	rows, share := batchThresholds(d.stream)
	if q.rows >= max(rows, p.waiting/share) {
		return true
	}
	// While the stream gathers, the ready rows of all aggregates count together.
	return d.pace.gathers && d.forcedSingles == 0 && d.ready.rows >= rows
}

// mustWait reports whether the ready rows of a stream are delayed until the next acknowledgement. Without gathering, that enforces
// the pace's limit on single messages. With gathering, the rows that arrive during one batch form the next, as in a group commit.
// Rows are delayed only while many are in flight.
func (p *Publisher) mustWait(first *aggregateQueue) bool {
	d := first.head.acks
	if !p.gathers(d) {
		return d.pace.atSinglesLimit(d.inFlight-d.batched) && p.mayBatch(d) && !p.isBusy(first)
	}
	if d.forcedSingles > 0 || d.inFlight < minBatchRows {
		return false
	}
	if d.pace.isTrial() && d.batched >= d.pace.trialRows() {
		return true
	}
	return p.canBatch(first.head, d.stream) && d.ready.rows < d.pace.fullBatch()
}

// backlogOf returns about how many rows wait for a stream, as input for its pace. Usually that is the waiting rows of all streams. While
// some rows are Stalled, only the stream's own ready rows count.
func (p *Publisher) backlogOf(d *streamAcks) int {
	if p.Stalled() {
		return d.ready.rows
	}
	return p.waiting
}

// collect removes a busy queue from the ready queues, and returns the rows of the next batch: at least the queue's first row. If the
// batch has room left, it adds rows of the next ready queues, as long as these are busy too or the stream gathers. The caller must send all
// of them: their queues are no longer ready, and only the outcome of the batch brings them back.
func (p *Publisher) collect(q *aggregateQueue) []*Row {
	first := q.head
	d := first.acks
	gathers := first.acks.pace.gathers
	maxRows := min(d.pace.fullBatch(), p.opts.MaxInFlight-p.inFlight.rows, p.tracker.roomFrom(first))
	bytesLeft := min(maxBatchBytes, p.opts.MaxInFlightBytes/2, p.opts.MaxInFlightBytes-p.inFlight.bytes) - first.Size
	d.ready.remove(q)

	// unbatchable holds the queues whose first rows have to be sent alone. They become ready again at the end.
	var unbatchable []*aggregateQueue
	takeNextQueue := func() *Row {
		for q := d.ready.first(); q != nil && q.head.Size <= bytesLeft && len(unbatchable) < maxBatch; q = d.ready.first() {
			fits := p.canBatch(q.head, d.stream)
			if !gathers && !p.isBusy(q) {
				break
			}
			d.ready.remove(q)
			if fits {
				return q.head
			}
			unbatchable = append(unbatchable, q)
		}
		return nil
	}

	rows := []*Row{first}
	for r := first.behind; len(rows) < maxRows; r = r.behind {
		queueIsExhausted := r == nil || r.Size > bytesLeft || !p.canBatch(r, d.stream)
		if queueIsExhausted {
			maxRows = min(maxRows, p.tracker.roomFrom(nil))
			if len(rows) >= maxRows {
				break
			}
			r = takeNextQueue()
			if r == nil {
				break
			}
		}
		rows = append(rows, r)
		bytesLeft -= r.Size
	}

	if len(rows) < minBatchRows && len(unbatchable) > 0 { // few rows fit into batches, and looking again for each would be slow
		d.forcedSingles = len(unbatchable)
	}
	for _, q := range unbatchable {
		d.ready.push(q)
	}
	return rows
}

// canBatch reports whether a row may be in a batch for s.
func (p *Publisher) canBatch(r *Row, s *publish.Stream) bool {
	if r.Stream != s || p.tracker.isFarAhead(r) {
		return false
	}
	if r.First != nil || r.OutOfOrder {
		return false
	}
	// A row that was sent before is sent alone, so that a refusal names it.
	return r.Sent.IsZero() && r.Size <= maxBatchedRow
}

// sendBatch sends rows as an atomic batch, or a single one alone. Only the last message asks for an answer. After any error of the client,
// all of the rows stay in flight until Resolve, also those that were not written.
func (p *Publisher) sendBatch(rows []*Row, now time.Time) {
	last := rows[len(rows)-1]
	if len(rows) == 1 {
		p.send(last, now)
		return
	}

	for _, r := range rows {
		p.begin(r, now)
		r.batched = true
	}
	last.acks.batched += len(rows)
	last.batch = rows
	p.stats.Batches++

	id := event.Header{Name: publish.HeaderBatchID, Value: strconv.FormatUint(p.inFlight.random.Uint64(), 36)}
	for i, r := range rows {
		m := r.Msg
		reply := ""
		p.headers = append(p.headers[:0], m.Headers...)
		p.headers = append(p.headers, id, event.Header{Name: publish.HeaderBatchSequence, Value: strconv.Itoa(i + 1)})
		if r == last {
			p.headers = append(p.headers, event.Header{Name: publish.HeaderBatchCommit, Value: "1"})
			reply = p.inFlight.replyTo(r)
		}
		m.Headers = p.headers
		if err := p.sender.PublishMsg(p.out.fill(&m, reply)); err != nil {
			p.becomeUncertain(publish.ReasonBatch)
			return
		}
	}
}

// ackBatch handles the answer to a batch, and returns its rows if all of them are stored: the last at ack's stream sequence, and the others
// right before it. After any other answer a part may be stored, so it returns nil, and the rows stay in flight until Resolve.
func (p *Publisher) ackBatch(last *Row, ack pubAck, err error, now time.Time) []*Row {
	rows := last.batch
	if err != nil || string(ack.stream) != last.Stream.Name || ack.count != len(rows) {
		p.becomeUncertain(publish.ReasonBatch)
		return nil
	}
	last.batch = nil
	last.acks.pace.measure(len(rows), last.sentAt, last.acks.inFlight, p.backlogOf(last.acks), now)
	for i, r := range rows {
		r.acks.window.succeeded(r, p.opts.MaxInFlight)
		p.complete(r, ack.seq-uint64(len(rows)-1-i))
	}
	p.pump(now)
	return rows
}
