package inbox

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// A name has one position, so an active instance passes over the events of all subjects but its own. Two sets of subjects under one
// name are a rollout or a mistake, and an instance cannot tell which. So it takes over from other subjects only if they have ended.

const (
	// interruptedSQL is the beat of an instance that has given up its lease because of an error, and will try again. It has expired.
	interruptedSQL = `now() - interval '1 hour'`

	// holderSQL returns the lease's holder and subjects, whether it was released at a stop, and whether its holder runs.
	holderSQL = `SELECT coalesce(holder::text, ''), subjects, beat = '-infinity', (server = pg_postmaster_start_time()
			AND (beat BETWEEN now() - $2 * interval '1 ms' AND now() + interval '1 min' OR ` + receiver.OfferedSQL + `)) IS TRUE
		FROM tidegate_inbox.reader WHERE consumer = $1`
)

// outwaitOtherSubjects waits while the lease belongs to an instance with other subjects. The wait ends when that has released the lease at
// a stop, or has not run for c.grace. It returns the holder that it has seen last. If that is not c.admitted.holder, it returns at once,
// and admit begins again.
func (c *Consumer) outwaitOtherSubjects(ctx context.Context, conn Store) (holder string, err error) {
	seenRunning := time.Now()
	var warned, noted time.Time
	for {
		var subjects string
		var released, runs bool
		if err := query(ctx, conn, []any{&holder, &subjects, &released, &runs}, holderSQL, c.cfg.Name, c.expiry.Milliseconds()); err != nil {
			return "", err
		}
		if subjects == c.subjects || released || holder != c.admitted.holder {
			return holder, nil
		}

		if runs {
			seenRunning = time.Now()
		} else if _, _, err := c.lookUp(ctx); err != nil { // The holder cannot return without NATS, so the wait begins anew.
			return "", err
		}
		if time.Since(seenRunning) > c.grace && !runs {
			return holder, nil
		}

		c.clearProblem()
		if time.Since(warned) > time.Minute {
			warned = time.Now()
			c.log.Warn("standing by until the active instances stop: they have other subjects, and pass over events that only this one reads",
				"subjects", c.subjects, "active_subjects", subjects, "hint", "unless this is a rolling update, give each set of subjects its own consumer name")
		}
		if time.Since(noted) > 2*c.beat {
			noted = time.Now()
			if err := c.noteRival(ctx, conn); err != nil {
				return "", err
			}
		}
		if !wait(ctx, c.standby) {
			return "", ctx.Err()
		}
	}
}

func (c *Consumer) noteRival(ctx context.Context, conn Store) error {
	notes, err := c.readNotes(ctx, conn)
	if err != nil {
		return err
	}
	return c.writeNotes(ctx, conn, inboxnote.Notes{inboxnote.RivalAt: notes[inboxnote.Now]})
}

// leftNote returns the name of the note that says where a filter was left. Its value is that stream sequence plus 1.
func leftNote(filter string) string { return inboxnote.LeftPrefix + hashed(filter) }

// filtersOf splits a list of subjects as the table reader has it.
func filtersOf(subjects string) []string { return strings.Fields(cmp.Or(subjects, ">")) }

// reportChangedSubjects says what a takeover from other subjects means for their events, and for its own. It also notes where each removed
// filter was left, so that findSkipped can check it if it returns.
func (s *session) reportChangedSubjects(ctx context.Context, conn Store) error {
	before, at := s.lease.subjects, s.lease.done.seq
	if before == s.subjects {
		return nil
	}
	log := s.log.With("subjects", s.subjects, "subjects_before", before, "sequence", at)
	changes := inboxnote.Notes{inboxnote.RivalAt: 0}

	if added := uncovered(s.subjects, before); len(added) > 0 {
		log.Warn("the subjects were changed: events of an added subject are read after this sequence", "added", strings.Join(added, " "),
			"hint", "if it has earlier ones, another consumer name gets those too")
	}
	if removed := uncovered(before, s.subjects); len(removed) > 0 {
		log.Warn("the subjects were changed: events of a removed subject are no longer read", "removed", strings.Join(removed, " "),
			"hint", "if they are still needed, give this instance another consumer name. "+inboxnote.RewindAdvice(s.cfg.Name, at))
		for _, filter := range removed {
			changes[leftNote(filter)] = int64(at) + 1
		}
	}
	return s.writeNotes(ctx, conn, changes)
}

// uncovered returns the filters of one list that select more than any filter of another. Both lists are as the table reader has them.
func uncovered(filters, others string) []string {
	return slices.DeleteFunc(filtersOf(filters), func(filter string) bool {
		// A final ">" stands for one token or for more, and a wildcard of another filter must match both.
		rest, isOpen := strings.CutSuffix(filter, ">")
		if isOpen {
			return selects(filtersOf(others), rest+"*") && selects(filtersOf(others), rest+strings.Repeat("*.", len(others))+"*")
		}
		return selects(filtersOf(others), filter)
	})
}

// findSkipped finds out whether an instance with other subjects has passed over events since this instance's subjects were last
// active. It returns the notes that change. The caller writes them. The value 0 clears a note, and the map is nil only with an error.
func (s *session) findSkipped(ctx context.Context, notes inboxnote.Notes) (inboxnote.Notes, error) {
	changes := inboxnote.Notes{}
	skippedAfter, isReported := notes[inboxnote.SkippedAfter], notes.Within(inboxnote.SkippedAt, inboxnote.ReportedFor)
	if isReported && int64(s.lease.done.seq) <= skippedAfter { // An operator has set the position back.
		changes[inboxnote.SkippedAt] = 0
	}

	var starts []int64
	for _, filter := range filtersOf(s.subjects) {
		left := notes[leftNote(filter)] - 1
		if left < 0 {
			continue
		}
		changes[leftNote(filter)] = 0

		skipped, err := s.mayHaveSkipped(ctx, filter, uint64(left))
		if err != nil {
			return nil, err
		}
		if skipped {
			starts = append(starts, left)
		}
	}
	if len(starts) == 0 {
		return changes, nil
	}

	if isReported {
		starts = append(starts, skippedAfter)
	}
	after := slices.Min(starts)
	changes[inboxnote.SkippedAt] = notes[inboxnote.Now]
	changes[inboxnote.SkippedAfter] = after
	s.log.Warn("an instance with other subjects may have passed over events of this one", "hint", inboxnote.RewindAdvice(s.cfg.Name, uint64(after)))
	return changes, nil
}

// mayHaveSkipped reports whether a filter selects a message between a sequence and the position, or the stream no longer shows that. true
// only leads to a warning and a note, and does not move the position.
func (s *session) mayHaveSkipped(ctx context.Context, filter string, after uint64) (bool, error) {
	if after < min(dropped(s.stream.CachedInfo()), s.lease.done.seq) {
		return true, nil
	}

	cfg := jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: after + 1}
	switch { // NATS' permissions tell these forms apart, so it is that of newReader.
	case len(s.cfg.Subjects) == 1:
		cfg.FilterSubject = filter
	case len(s.cfg.Subjects) > 1:
		cfg.FilterSubjects = []string{filter}
	}

	next, err := s.first(ctx, s.stream, cfg)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil
	}
	return err == nil && next.Sequence.Stream <= s.lease.done.seq, err
}
