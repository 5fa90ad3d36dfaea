package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// reconciling is the loop's state for messages with an unknown outcome, after a lost connection or a missing acknowledgement. The
// streams are read before anything is sent again: an outage may last longer than the duplicate window, and then the server does
// not detect duplicates any more.
type reconciling struct {
	// reading is true while the streams are being read.
	reading bool
	// readAfter is when to try again after a failed read.
	readAfter time.Time
}

const reconcileRetry = 250 * time.Millisecond

// startReconcile finds out in the background which messages with an unknown outcome the streams hold, if there are any and NATS
// is connected. Each request has a time limit. The whole has none, or a long read would never finish.
func (s *Session) startReconcile(now time.Time) {
	reason, uncertain := s.Publisher.Uncertain()
	if !uncertain {
		return
	}
	if s.reading || now.Before(s.readAfter) || !s.link().State().Up {
		return
	}

	type question struct {
		stream         *publish.Stream
		highest, after publish.Mark
		rows           int
	}
	var questions []question
	for _, st := range s.o.Streams {
		after, rows := s.Publisher.Unresolved(st)
		questions = append(questions, question{st, s.Publisher.Highest(st), after, rows})
	}

	s.reading = true
	drops := s.drops
	passed := passedEndsOf(&s.saved)
	s.Spawn(func(ctx context.Context) {
		var tails []*publish.Tail
		var err error
		for _, q := range questions {
			// A stream that was created again or purged must not be mistaken for one that stored nothing.
			err = s.streamChecker.ConfirmTwice(ctx, func(ctx context.Context) error { return q.stream.VerifyMark(ctx, q.highest) })
			if err != nil {
				break
			}
			if q.rows == 0 {
				continue
			}
			var tail *publish.Tail
			if tail, err = s.readAfterPassed(ctx, q.stream, q.after, passed[q.stream.Name]); err != nil {
				break
			}
			tails = append(tails, tail)
		}
		s.Post(ctx, func(now time.Time) error { return s.reconciled(reason, drops, tails, errorpolicy.FromNATS(err), now) })
	})
}

// reconciled completes the rows whose messages were found. The publisher sends the others again. drops is the count of NATS disconnections
// when the read began. Only a fatal error is returned. After another error, or a new disconnection, the outcomes stay unknown, and
// startReconcile reads again.
func (s *Session) reconciled(reason string, drops uint64, tails []*publish.Tail, err error, now time.Time) error {
	s.reading = false
	if err != nil {
		if fatal := errorpolicy.Fatal(err); fatal != nil {
			return err
		}
		s.readAfter = now.Add(reconcileRetry)
		s.Log.Warn("reconciling in-flight messages failed; retrying", "error", err, "retry_in", reconcileRetry.String())
		return nil
	}
	if drops != s.link().State().Drops {
		return nil // disconnected again since then: what was read may be outdated
	}
	rows := s.Publisher.Resolve(tails, now)
	for _, r := range rows {
		s.stored(r, now)
	}
	s.Log.Info("reconciled in-flight messages", "reason", reason, "found", len(rows))
	return nil
}
