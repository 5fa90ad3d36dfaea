package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// reconciling is the loop's state for messages with an unknown outcome: they were sent, but the connection broke or no
// acknowledgement came. The streams are read before anything is sent again. Sending blindly could store a row twice,
// because JetStream detects duplicates only within its duplicate window, and an outage may last longer.
//
// For example, rows 7, 8 and 9 are in flight when the connection breaks, and the last acknowledged message has sequence
// 500. The loop reads the stream after 500, and finds rows 7 and 8. They count as stored, and only row 9 is sent again.
type reconciling struct {
	// reading is true while the streams are being read.
	reading bool
	// readAfter is when to try again after a failed read.
	readAfter time.Time
}

const reconcileRetry = 250 * time.Millisecond

// startReconcile reads the streams in the background, to find out which messages with an unknown outcome were stored.
// It does nothing if there are no such messages, or while NATS is disconnected. Each request to NATS has a time limit,
// but the read as a whole has none: a long read would otherwise be cut off at every attempt.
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
			// First check that the stream has not lost its newest acknowledged message. If it was purged or created
			// again, finding none of our messages there would not prove that they were never stored.
			err = s.streamChecker.ConfirmTwice(ctx, func(ctx context.Context) error { return q.stream.VerifyMark(ctx, q.highest) })
			if err != nil {
				break
			}
			if q.rows == 0 {
				continue
			}
			var tail *publish.Tail
			if tail, err = s.readAfterPassed(ctx, q.stream, q.after, passed[q.stream.Name], 0); err != nil {
				break
			}
			tails = append(tails, tail)
		}
		s.Post(ctx, func(now time.Time) error { return s.reconciled(reason, drops, tails, errorpolicy.FromNATS(err), now) })
	})
}

// reconciled handles the result of startReconcile. tails holds the messages that were read from each stream. Rows whose
// messages are among them count as stored, and the publisher sends the other rows again. drops is the count of NATS
// disconnections when the read began.
//
// Only a fatal error is returned. After any other error, or if NATS was disconnected again during the read, the
// outcomes stay unknown, and startReconcile reads again.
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
