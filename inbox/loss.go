package inbox

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
)

// gap is a row of stream sequences whose messages were gone before they were read.
type gap struct {
	after, upTo uint64
	// since is a time before which none of them was stored, in ns since 1970, or 0.
	since int64
}

// countMissed counts the messages that the stream has dropped before they were read: those behind last, up to upTo. It raises s.seen, so
// overlapping calls count a sequence once, and leaves the gap for noteGaps. Any goroutine may call it.
func (s *session) countMissed(last, upTo uint64) {
	if upTo <= last {
		return
	}

	s.gapsMu.Lock()
	defer s.gapsMu.Unlock()
	last = max(last, s.seen.Load())
	if upTo > last {
		s.gaps = append(s.gaps, gap{last, upTo, s.queue.position().stored})
		s.stats.missed.Add(upTo - last)
		s.seen.Store(upTo)
	}
}

func (s *session) reportMissed() {
	if missed := s.stats.missed.Load(); missed > s.reported {
		s.log.Error("the stream has dropped messages before they were read: give it a longer max_age, or this consumer more workers",
			"at_most", missed-s.reported, "stream", s.cfg.Stream)
		s.reported = missed
	}
}

// noteGaps records the new gaps as a loss. It must succeed before a position beyond them is saved, which would hide them.
func (s *session) noteGaps(ctx context.Context, conn Store) error {
	s.gapsMu.Lock()
	gaps := s.gaps
	s.gapsMu.Unlock()
	if len(gaps) == 0 {
		return nil
	}

	if lost := s.losses(ctx, gaps); len(lost) > 0 {
		notes, err := s.readNotes(ctx, conn)
		if err != nil {
			return err
		}
		if err := s.writeNotes(ctx, conn, withLosses(notes, lost)); err != nil {
			return err
		}
	}

	s.gapsMu.Lock()
	defer s.gapsMu.Unlock()
	s.gaps = s.gaps[len(gaps):]
	return nil
}

// losses returns the gaps that tidegate consumers would call a loss. If NATS does not answer, that is all of them.
func (s *session) losses(ctx context.Context, gaps []gap) (lost []gap) {
	ctx, cancel := context.WithTimeout(ctx, s.expiry/2) // The lease is being renewed.
	defer cancel()
	_, stream, err := s.lookUp(ctx)
	if err != nil {
		return gaps
	}

	isNew := time.Since(s.firstStart.at) < inboxnote.StartGrace(stream.Config.MaxAge)
	for _, g := range gaps {
		// Within a stream, messages are deleted on purpose, or replaced by newer ones of their subject.
		atFront := g.after < dropped(stream)
		neverOwn := isNew && g.upTo <= s.firstStart.lastSeq
		if atFront && !neverOwn {
			lost = append(lost, g)
		}
	}
	return lost
}

// withLosses returns the notes about losses after some more. Instances with partitions find the same gaps, which count once.
// If the notes count 10 messages up to sequence 20, a gap after 15 and up to 25 adds 5. lost must not be empty.
func withLosses(old inboxnote.Notes, lost []gap) inboxnote.Notes {
	var count, upTo int64
	since := lost[0].since / int64(time.Second)
	if old.Within(inboxnote.LostAt, inboxnote.ReportedFor) {
		count, upTo = old[inboxnote.Lost], old[inboxnote.LostUpTo]
		since = min(since, old[inboxnote.LostSince])
	}

	for _, g := range lost {
		after := int64(g.after)
		if upTo <= int64(g.upTo) { // Otherwise the stream may be a new one.
			after = max(after, upTo)
		}
		upTo = int64(g.upTo)
		count += upTo - after
	}
	return inboxnote.Notes{inboxnote.LostAt: old[inboxnote.Now], inboxnote.Lost: count, inboxnote.LostUpTo: upTo, inboxnote.LostSince: since}
}
