package pipeline

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/publish"
)

// ackBatch bounds the acknowledgements that are processed at once, so that the loop gets to its other work.
const ackBatch = 1024

// handleAcks processes m and the acknowledgements that have arrived after it, up to ackBatch of them. An error ends the session. A refusal
// that concerns one row goes to refused first, which may park the row instead.
func (s *Session) handleAcks(m *nats.Msg, now time.Time) error {
	for more := ackBatch; ; more-- {
		rows, err := s.Publisher.Ack(m, now)
		if err != nil {
			if len(rows) == 0 {
				return errorpolicy.FromNATS(err)
			}
			if err := s.refused(rows[0], errorpolicy.FromNATS(err), now); err != nil {
				return err
			}
			rows = nil
		}
		for _, r := range rows {
			s.stored(r, now)
		}
		if more == 0 {
			return nil
		}
		if more%32 == 0 {
			now = time.Now() // the publisher measures how long messages wait
		}
		select {
		case m = <-s.acks.C:
		default:
			return nil
		}
	}
}

// stored handles a row that a stream, or the bucket of parked rows, has stored. The row goes back to the pool, so the caller must not use p
// afterwards.
func (s *Session) stored(p *ordered.Row, now time.Time) {
	r := inflight.Of(p)
	if p.Stream == s.bucket {
		if r.Stored != nil {
			r.Stored(p.Seq, now)
		}
		s.FinishRow(r)
		return
	}
	m := s.Resources.Metrics
	m.Publish.Observe(now.Sub(p.Sent).Seconds())
	if !r.Event.CommittedAt.IsZero() && !p.OutOfOrder {
		m.CommitToAck.Observe(max(0, now.Sub(r.Event.CommittedAt).Seconds()))
	}
	m.CountStored(r.Event.EventType)
	s.Resources.Permissions.Acknowledged(p.Msg.Subject, p.Sent)
	if p.Duplicate {
		m.Duplicates.Inc()
	} else {
		p.Stream.Acknowledged(publish.Mark{Seq: p.Seq, MsgID: p.Msg.ID}, p.Sent)
	}
	if !p.Duplicate && isNewOutboxRow(r) {
		s.Resources.Tally.Stored(r.Outbox.Table.Name, &r.Event, p.Seq)
	}
	if p.OutOfOrder {
		s.parker.Stored(r, now)
	} else {
		s.FinishRow(r)
	}
}

// isNewOutboxRow reports whether a row comes from an outbox through the slot, and is published in its turn.
func isNewOutboxRow(r *inflight.Row) bool {
	inTurn := !r.Pub.OutOfOrder && !r.Pub.Position.IsZero()
	return inTurn && r.Outbox != nil && r.Outbox.Changes == nil
}

// refused handles an answer other than "stored". If the stream reports a duplicate, the message that it holds is compared with
// the row. A row that the stream can never take is parked. Any other refusal ends the session.
func (s *Session) refused(r *ordered.Row, err error, now time.Time) error {
	var duplicate *ordered.DuplicateError
	if errors.As(err, &duplicate) {
		s.verifyDuplicate(duplicate)
		return nil
	}
	if class, _ := publish.Classify(err); class != publish.Poison {
		return fmt.Errorf("publish to stream %s: %w", r.Stream.Name, err)
	}
	return s.cannotStore(inflight.Of(r), err, now)
}

// notSent handles a message that the NATS client refused to send. A row that no server would take is parked. Any other error ends
// the session.
func (s *Session) notSent(err error, now time.Time) error {
	var send *ordered.SendError
	if class, _ := publish.Classify(err); class != publish.Poison || !errors.As(err, &send) {
		return errorpolicy.FromNATS(err)
	}
	return s.cannotStore(inflight.Of(send.Row), err, now)
}

// cannotStore parks a row that the stream or the client has refused permanently. A refused write to the bucket of parked rows cannot be
// parked, and ends the session.
func (s *Session) cannotStore(r *inflight.Row, err error, now time.Time) error {
	if r.Pub.Stream == s.bucket {
		return errorpolicy.FromNATS(fmt.Errorf("write a parked row: %w", err))
	}
	r.Unpublishable = err
	s.parker.Refused(r, now)
	return nil
}

// verifyDuplicate reads the message that the stream already holds under the row's id. The row is stored only if that message is
// its own: another event may have used the same id. It reads in the background, and retries transient errors until the session ends. The
// row's aggregate waits meanwhile.
func (s *Session) verifyDuplicate(d *ordered.DuplicateError) {
	s.Spawn(func(ctx context.Context) {
		same, err := d.Row.Stream.VerifyDuplicate(ctx, d.Seq, &d.Row.Row)
		for isTransient(err) && retry.Sleep(ctx, reconcileRetry) == nil {
			same, err = d.Row.Stream.VerifyDuplicate(ctx, d.Seq, &d.Row.Row)
		}
		s.Post(ctx, func(now time.Time) error { return s.duplicateVerified(d, same, err, now) })
	})
}

// duplicateVerified applies the result of verifyDuplicate in the loop. same means that the stream's message is the row's own. Confirm
// returns false if only the first of the row's two messages is stored. A row without a position, or one that was renamed before, cannot get
// another id. It waits until the stream has forgotten its id.
func (s *Session) duplicateVerified(d *ordered.DuplicateError, same bool, err error, now time.Time) error {
	switch {
	case errors.Is(err, publish.ErrForgotten):
		s.sendLater(d.Row)
	case err != nil:
		return errorpolicy.FromNATS(err)
	case same:
		if s.Publisher.Confirm(d.Row, d.Seq, now) {
			s.stored(d.Row, now)
		}
	case !d.Row.Position.IsZero() && s.Publisher.Rename(d.Row, d.Row.Position, now):
		s.Log.Info("message id already used by another event; publishing the row under a new id",
			"stream", d.Row.Stream.Name, "sequence", d.Seq, "position", d.Row.Position.String())
	default:
		s.sendLater(d.Row)
	}
	return nil
}

// A stream may refuse a row as a duplicate although it does not hold it: it has lost the message, or another event has used the
// id. The row is sent again after a quarter of the time since the first such refusal, within these bounds.
const (
	minDuplicateRetry = time.Second
	maxDuplicateRetry = 30 * time.Second
)

// sendLater sends a row again after a delay, because its stream calls it a duplicate and does not hold it. The stream forgets the id when
// its duplicate window has passed. Other aggregates continue. All such rows share duplicateSince, which report resets after duplicateUntil.
func (s *Session) sendLater(r *ordered.Row) {
	now := time.Now()
	if s.duplicateSince.IsZero() {
		s.duplicateSince = now
		s.Resources.DuplicateWait.Store(&instance.DuplicateWait{Stream: r.Stream.Name, Until: now.Add(r.Stream.DuplicateWindow)})
		s.Log.Warn("republishing lost messages after the duplicate window",
			"stream", r.Stream.Name, "window", r.Stream.DuplicateWindow)
	}
	wait := min(max(now.Sub(s.duplicateSince)/4, minDuplicateRetry), maxDuplicateRetry)
	s.duplicateUntil = retry.Later(s.duplicateUntil, now.Add(wait+minDuplicateRetry))
	s.Spawn(func(ctx context.Context) {
		if retry.Sleep(ctx, wait) != nil {
			return
		}
		s.Post(ctx, func(now time.Time) error {
			s.Publisher.Again(r, now)
			return nil
		})
	})
}

func isTransient(err error) bool {
	class, _ := publish.Classify(err)
	return err != nil && class == publish.Transient
}
