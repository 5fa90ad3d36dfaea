package ordered

import (
	"strconv"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The rows of an aggregate normally wait for each other: one message, one acknowledgement. If an aggregate has many waiting rows, the
// first of them are sent together, as an atomic batch of JetStream. The stream stores the messages of a batch in their order. If it refuses a
// batch, it may still have stored a part, so the tail is read as after a lost connection, and the other rows are sent one by one.
const (
	// maxBatch is the most messages that a server takes in a batch, unless it is configured otherwise.
	maxBatch = 1000
	// maxBatchBytes limits the size of a batch, and maxBatchedRow that of each of its rows.
	maxBatchBytes = 4 << 20
	maxBatchedRow = 64 << 10

	// A batch is faster than single messages from this many rows on. A server that stores the stream alone writes a batch to disk first,
	// which takes milliseconds. Servers with replicas keep it in memory, and single messages take longer there.
	worthAlone, worthReplicated = 32, 4
	// busyShare is the share of all waiting rows, 1/busyShare, that an aggregate must have. With more aggregates, enough single messages are
	// in flight, and those cost the server less.
	busyShare = 16
)

// batchSize returns how many rows of a queue are sent next in one batch. 1 means that the first is sent alone.
func (p *Publisher) batchSize(la *aggregateQueue) (n int) {
	worth := worthAlone
	if la.head.Stream.Replicas > 1 {
		worth = worthReplicated
	}
	if p.opts.Single || !la.head.Stream.AtomicBatches || la.rows < max(worth, p.waiting/busyShare) || la.head.acks.window.size < p.opts.MaxInFlight {
		return 1
	}
	// Half of each limit leaves room for other aggregates.
	most := min(maxBatch, p.opts.MaxInFlight/2, p.opts.MaxInFlight-p.inFlight.rows, p.tracker.roomFrom(la.head))
	room := min(maxBatchBytes, p.opts.MaxInFlightBytes/2, p.opts.MaxInFlightBytes-p.inFlight.bytes)
	for r := la.head; r != nil && n < most && room >= r.Size && p.canBatch(r, la.head.Stream); r = r.behind {
		room -= r.Size
		n++
	}
	return max(n, 1)
}

// canBatch reports whether a row may be in a batch for s. A row that was sent before is sent alone, so that a refusal names it.
func (p *Publisher) canBatch(r *Row, s *publish.Stream) bool {
	return r.Stream == s && !p.tracker.isFarAhead(r) && r.First == nil && !r.OutOfOrder && r.Sent.IsZero() && r.Size <= maxBatchedRow
}

// sendBatch sends the first n rows of a queue as an atomic batch.
func (p *Publisher) sendBatch(la *aggregateQueue, n int, now time.Time) {
	rows := make([]*Row, 0, n)
	for r := la.head; len(rows) < n; r = r.behind {
		p.begin(r, now)
		rows = append(rows, r)
	}
	last := rows[n-1]
	last.batch = rows
	p.stats.Batches++
	id := event.Header{Name: publish.HeaderBatchID, Value: strconv.FormatUint(p.inFlight.random.Uint64(), 36)}
	for i, r := range rows {
		m, reply := r.Msg, ""
		p.headers = append(append(p.headers[:0], m.Headers...), id, event.Header{Name: publish.HeaderBatchSequence, Value: strconv.Itoa(i + 1)})
		if r == last {
			p.headers = append(p.headers, event.Header{Name: publish.HeaderBatchCommit, Value: "1"})
			reply = p.inFlight.replyTo(r)
		}
		m.Headers = p.headers
		if err := p.sender.PublishMsg(p.out.fill(&m, reply)); err != nil {
			p.markUnknown(publish.ReasonBatch)
			return
		}
	}
}

// ackBatch handles the answer to a batch, and returns its rows if all of them are stored: the last at ack's stream sequence, and the others
// right before it.
func (p *Publisher) ackBatch(last *Row, ack pubAck, err error, now time.Time) []*Row {
	rows := last.batch
	if err != nil || string(ack.stream) != last.Stream.Name || ack.count != len(rows) {
		p.markUnknown(publish.ReasonBatch)
		return nil
	}
	last.batch = nil
	for i, r := range rows {
		r.acks.window.succeeded(r, p.opts.MaxInFlight)
		p.complete(r, ack.seq-uint64(len(rows)-1-i))
	}
	p.pump(now)
	return rows
}
