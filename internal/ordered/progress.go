package ordered

import (
	"maps"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Covered records that a checkpoint with this Progress.FinishedRows was written. That may make room for waiting rows.
func (p *Publisher) Covered(upto uint64, now time.Time) {
	p.tracker.cover(upto)
	p.pump(now)
}

// CheckpointDue reports whether rows wait for a checkpoint, or soon will, and one can be written now.
func (p *Publisher) CheckpointDue() bool { return p.tracker.due() }

// Highest returns the newest message of s that was acknowledged. The stream must still have it after a reconnect.
func (p *Publisher) Highest(s *publish.Stream) publish.Mark { return p.tracker.acksOf(s).mark() }

// InFlight returns the number of messages that were sent and not answered, and the sum of their sizes.
func (p *Publisher) InFlight() (messages int, bytes int64) {
	return p.inFlight.rows, p.inFlight.bytes
}

// Waiting returns the number of rows that were added and are neither in flight nor done.
func (p *Publisher) Waiting() int { return p.waiting }

// Ready returns the number of aggregates whose next row only waits for room to be sent. The caller stops reading new rows while it is high.
// So it leaves out the aggregates that are no reason to stop:
//   - those whose next row is Bulk, because new rows may pass them;
//   - those of a stream that refuses messages, if Options.MaxAhead lets the other streams continue meanwhile;
//   - one full batch of a stream that gathers rows into batches, so that the next batch can fill.
//
// Rows that wait for a retry or for a consumer never count.
func (p *Publisher) Ready() (n int) {
	for _, d := range p.tracker.streams {
		switch {
		case p.opts.MaxAhead != 0 && d.refuses():
		case p.gathers(d):
			n += max(0, len(d.ready.queues)-d.ready.bulk-d.pace.fullBatch())
		default:
			n += len(d.ready.queues) - d.ready.bulk
		}
	}
	return n
}

// ReadyBulk returns the number of aggregates whose next row is Bulk, and only waits for room to be sent.
func (p *Publisher) ReadyBulk() (n int) {
	for _, d := range p.tracker.streams {
		n += d.ready.bulk
	}
	return n
}

// Stalled reports whether some of the Waiting rows wait for a stream that refuses messages, or for a consumer.
func (p *Publisher) Stalled() bool {
	return p.noConsumer.first != nil || slices.ContainsFunc(p.tracker.streams, func(d *streamAcks) bool { return d.refuses() })
}

// Idle reports whether every row that was added is done.
func (p *Publisher) Idle() bool { return p.waiting == 0 && p.inFlight.rows == 0 }

// Probing reports whether single messages are tried after a failure, why, and since when no message has succeeded. It describes the first
// such stream that still has rows. Ignore reason and since unless yes is set.
func (p *Publisher) Probing() (reason string, since time.Time, yes bool) {
	for _, d := range p.tracker.streams {
		if !yes && d.window.reason != "" {
			reason = d.window.reason
			since = d.window.since
			yes = d.hasWork()
		}
	}
	return reason, since, yes
}

// Refusing returns the names of the streams for which single messages are tried after a failure.
func (p *Publisher) Refusing() (streams []string) {
	for _, d := range p.tracker.streams {
		if d.refuses() {
			streams = append(streams, d.stream.Name)
		}
	}
	return streams
}

// Hottest returns the number of rows of the aggregate that has the most. It iterates over all queues.
func (p *Publisher) Hottest() (rows int) {
	for _, q := range p.queues {
		rows = max(rows, q.rows)
	}
	return rows
}

// Stats holds counters, which start at zero with the publisher.
type Stats struct {
	Sent    uint64
	Batches uint64
	Stored  uint64
	// Duplicates is the part of Stored that the streams had already.
	Duplicates uint64
	// Late counts the answers to messages that were no longer in flight.
	Late uint64
	// Timeouts counts how often outcomes became unknown because no answer came in time.
	Timeouts uint64
	// Retries counts the failed attempts, by reason.
	Retries map[string]uint64
}

// Stats returns a copy of the counters.
func (p *Publisher) Stats() Stats {
	s := p.stats
	s.Retries = maps.Clone(s.Retries)
	return s
}
