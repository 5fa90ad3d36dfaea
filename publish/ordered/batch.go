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

// isBusy reports whether the first rows of a ready queue are worth a batch.
func (p *Publisher) isBusy(la *aggregateQueue) bool {
	s, worth := la.head.Stream, worthAlone
	if s.Replicas > 1 {
		worth = worthReplicated
	}
	return !p.opts.Single && s.AtomicBatches && la.rows >= max(worth, p.waiting/busyShare) &&
		la.head.acks.window.size >= p.opts.MaxInFlight && p.canBatch(la.head, s)
}

// fullBatch returns the most rows of a batch. Half of each limit leaves room for other aggregates.
func (p *Publisher) fullBatch() int { return min(maxBatch, p.opts.MaxInFlight/2) }

// collect returns the rows of the next batch: at least the first of la, which is busy. If there is room behind those of la, the next
// ready queues fill it, as long as they are busy too.
func (p *Publisher) collect(la *aggregateQueue) []*Row {
	first := la.head
	most := min(p.fullBatch(), p.opts.MaxInFlight-p.inFlight.rows, p.tracker.roomFrom(first))
	room := min(maxBatchBytes, p.opts.MaxInFlightBytes/2, p.opts.MaxInFlightBytes-p.inFlight.bytes) - first.Size
	rows := []*Row{first}
	for r := first.behind; len(rows) < most; r = r.behind {
		if r == nil || r.Size > room || !p.canBatch(r, first.Stream) {
			la = first.acks.ready.first()
			if la == nil || !p.isBusy(la) || la.head.Size > room {
				break
			}
			if most = min(most, p.tracker.roomFrom(la.head)); len(rows) >= most {
				break
			}
			first.acks.ready.remove(la)
			r = la.head
		}
		rows, room = append(rows, r), room-r.Size
	}
	return rows
}

// canBatch reports whether a row may be in a batch for s. A row that was sent before is sent alone, so that a refusal names it.
func (p *Publisher) canBatch(r *Row, s *publish.Stream) bool {
	return r.Stream == s && !p.tracker.isFarAhead(r) && r.First == nil && !r.OutOfOrder && r.Sent.IsZero() && r.Size <= maxBatchedRow
}

// sendBatch sends rows as an atomic batch, or a single one alone.
func (p *Publisher) sendBatch(rows []*Row, now time.Time) {
	last := rows[len(rows)-1]
	if len(rows) == 1 {
		p.send(last, now)
		return
	}
	for _, r := range rows {
		p.begin(r, now)
	}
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
