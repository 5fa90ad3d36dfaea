package ordered

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Disconnected records that the connection is, or was, lost. It is then unknown whether messages in flight are stored, and
// nothing is sent before Resolve.
func (p *Publisher) Disconnected(time.Time) { p.becomeUncertain(publish.ReasonDisconnected) }

// Uncertain reports whether outcomes are unknown, so that nothing is sent before Resolve, and why.
func (p *Publisher) Uncertain() (reason string, yes bool) {
	return p.uncertain, p.uncertain != ""
}

// Unresolved returns the number of rows of s whose outcome is unknown, and the mark after which their messages lie if they are
// stored. If there are no such rows, the mark is that of the stream's newest acknowledged message.
func (p *Publisher) Unresolved(s *publish.Stream) (after publish.Mark, rows int) {
	after = p.Highest(s)
	for r := range p.unknown {
		if r.Stream != s {
			continue
		}
		rows++
		if mark := p.tracker.resumeMarkOf(r); mark.Seq < after.Seq {
			after = mark
		}
	}
	return after, rows
}

// Resolve ends the uncertainty. The tails must have been read after it began, for every stream with unresolved rows, from the
// mark that Unresolved returns. Rows that a tail contains are completed and returned. The others are sent again with the same
// ids, starting with a single message.
func (p *Publisher) Resolve(tails []*publish.Tail, now time.Time) []*Row {
	for _, d := range p.tracker.streams {
		if d.hasWork() {
			d.window.restart(p.uncertain, now)
		}
	}

	var completed []*Row
	oldestFirst := slices.SortedFunc(p.unknown, func(a, b *Row) int { return cmp.Compare(a.ord, b.ord) })
	for _, r := range oldestFirst {
		if r.inFlight {
			p.takeOutOfFlight(r)
			r.outcomeUnknown = true
			r.batch = nil
			if r.queue.head == r {
				r.acks.retry.pushBack(r.queue)
			}
		}

		if r.queue.in == nil { // the first row is being verified as a duplicate: those behind it are looked up when their turn comes
			continue
		}
		r.lookedUp = now
		if r.queue.head != r {
			continue
		}
		if seq, ok := storedIn(tails, r, (*publish.Tail).Stored); ok {
			r.queue.in.remove(r.queue)
			p.complete(r, seq)
			completed = append(completed, r)
		} else if seq, ok := storedIn(tails, r, (*publish.Tail).Began); ok {
			p.begun(r, seq)
		} else {
			p.stats.Retries[p.uncertain]++
		}
	}

	p.uncertain = ""
	p.pump(now)
	return completed
}

// restart reduces the window to one message. That may be sent without delay, because the streams have just answered.
func (w *window) restart(reason string, now time.Time) {
	w.backOff(reason, now)
	w.backoff, w.notBefore = 0, time.Time{}
}

// storedIn looks r up in the tail of its stream. asked is Tail.Stored for the row's message, or Tail.Began for its First.
func storedIn(tails []*publish.Tail, r *Row, asked func(*publish.Tail, *publish.Row) (uint64, bool)) (seq uint64, ok bool) {
	for _, t := range tails {
		if t.Stream == r.Stream {
			return asked(t, &r.Row)
		}
	}
	return 0, false
}

// becomeUncertain stops all sending until Resolve. The first reason is kept.
func (p *Publisher) becomeUncertain(reason string) {
	if p.uncertain == "" {
		p.uncertain = reason
	}
}

// needsNewLookUp reports whether the tail has to be read again before r is sent. An earlier attempt may have been stored since the last
// reading, and the stream may soon forget the id: it would then store the row twice.
func (p *Publisher) needsNewLookUp(r *Row, now time.Time) bool {
	return r.outcomeUnknown && now.Sub(r.lookedUp) > r.Stream.DuplicateWindow/2
}

// unknown yields the rows that are in flight or have outcomeUnknown set. The aggregates come in no fixed order.
func (p *Publisher) unknown(yield func(*Row) bool) {
	for _, q := range p.queues {
		for r := q.head; r != nil; r = r.behind {
			if (r.inFlight || r.outcomeUnknown) && !yield(r) {
				return
			}
		}
	}
}
