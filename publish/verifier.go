package publish

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/errkind"
)

// Verifier checks repeatedly that a stream is still the one that acknowledged the bridge's messages. It must not be used by
// several goroutines at once.
type Verifier struct {
	stream      *Stream
	fingerprint Fingerprint
	// state is what the stream held at the last check.
	state State
	// began and from are the time and the stream's last sequence at the first check. They are used until there is a fingerprint.
	began time.Time
	from  uint64
	// last is the last answer about the stream, or nil.
	last *streamInfo
}

// NewVerifier returns a Verifier that starts from an earlier fingerprint of the stream, the zero Fingerprint if there is none.
func (s *Stream) NewVerifier(w Fingerprint) *Verifier { return &Verifier{stream: s, fingerprint: w} }

// Stream returns the stream that is verified.
func (w *Verifier) Stream() *Stream { return w.stream }

// Fingerprint returns what the last successful check saw. After a purge, it may describe a purged message instead.
func (w *Verifier) Fingerprint() Fingerprint { return w.fingerprint }

// State returns what the stream held at the last successful Check, or later.
func (w *Verifier) State() State { return w.state }

// Outdated is [Stream.Outdated] as of the last check. It sends no request.
func (w *Verifier) Outdated() bool { return w.last != nil && w.stream.differsFrom(w.last) }

// Check asks the stream's leader, with one small request unless something has changed. m is the newest message of the bridge that
// was acknowledged before the call. The error is a *LostError if the stream was deleted, created again, restored to an older
// state or purged, and a *NotCoveredError if a subject was removed. After any other error nothing is known. A purge that the
// stream's own limits can explain is not detected: see Fingerprint.
//
// A successful check moves the fingerprint to m, if m has an id. One *LostError is only a suspicion, so call Check through ConfirmLoss.
func (w *Verifier) Check(ctx context.Context, m Mark) error {
	info, err := w.readInfo(ctx, m)
	if err != nil {
		return err
	}
	if err := w.checkRecent(info, m); err != nil {
		return err
	}

	unchanged := w.fingerprint.Seq == m.Seq && w.stream.checkOwn(info) == nil && info.state == w.state
	if unchanged && w.fingerprint.provesIntact(info, m) {
		return nil
	}
	if err := w.compare(ctx, info, m); err != nil {
		return err
	}
	if err := w.stream.checkOwn(info); err != nil {
		return err
	}
	return w.updateFingerprint(ctx, info, m)
}

// QuickCheck is Check without the subjects, and without requests for single messages unless there is a reason for doubt. It is
// fast enough to run before every checkpoint. Without such a reason, Fingerprint and State stay as they were.
func (w *Verifier) QuickCheck(ctx context.Context, m Mark) error {
	info, err := w.readInfo(ctx, m)
	if err != nil {
		return err
	}
	if err := w.checkRecent(info, m); err != nil {
		return err
	}

	if w.fingerprint.provesIntact(info, m) {
		return nil
	}
	if err := w.compare(ctx, info, m); err != nil {
		return err
	}
	return w.updateFingerprint(ctx, info, m)
}

// readInfo asks for the stream's state, and remembers the answer for Outdated. The first answer also sets began and from, the baseline
// against which checkWithoutFingerprint detects a purge.
//
// If the stream does not exist, the error is a *LostError up to m. That is only a suspicion, because readInfo asks once: see ConfirmLoss.
func (w *Verifier) readInfo(ctx context.Context, m Mark) (*streamInfo, error) {
	info, err := w.stream.conn.streamInfo(ctx, w.stream.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, w.lost(m, "it does not exist any more")
	}
	if err != nil {
		return nil, fmt.Errorf("read state of stream %s: %w", w.stream.Name, err)
	}
	w.last = info
	if w.began.IsZero() {
		w.began, w.from = info.now, info.state.Last
		if w.began.IsZero() {
			w.began = time.Now()
		}
	}
	return info, nil
}

// lost returns the error for the loss of everything that the stream held at the last check.
func (w *Verifier) lost(m Mark, reason string) *LostError {
	return &LostError{
		Stream: w.stream.Name, From: max(1, w.fingerprint.First), To: m.Seq,
		After: w.fingerprint.FirstAt, Until: w.fingerprint.StoredAt, Reason: reason,
	}
}

// compare checks the stream's state against the mark and the fingerprint. It returns a *LostError, or the error of a request. A new
// creation time alone is no loss, because the stream may have been restored completely.
func (w *Verifier) compare(ctx context.Context, info *streamInfo, m Mark) error {
	known := w.fingerprint.Seq > 0 || m.MsgID != ""
	createdAgain := known && !w.fingerprint.Created.IsZero() && !w.fingerprint.Created.Equal(info.created)
	switch {
	case info.state.Last < m.Seq && createdAgain:
		return w.lost(m, fmt.Sprintf("it was recreated at %s: its last sequence is %d and it has acknowledged %d",
			info.created.UTC().Format(time.RFC3339), info.state.Last, m.Seq))
	case info.state.Last < m.Seq:
		return w.lostAfterLast(ctx, info, m)
	case info.state.Last < w.fingerprint.Seq && !createdAgain: // a checkpoint's mark stays behind while rows are in flight
		return w.lostAfterLast(ctx, info, Mark{Seq: w.fingerprint.Seq})
	case w.fingerprint.Seq == 0:
		return w.checkWithoutFingerprint(info, m)
	}
	return w.checkFingerprint(ctx, info, m, createdAgain)
}

// checkWithoutFingerprint checks a stream that has no fingerprint yet. What it has stored since the first check must still be there, or its
// own limits must have removed it. Messages that were already gone at the last check are left out.
func (w *Verifier) checkWithoutFingerprint(info *streamInfo, m Mark) error {
	first := w.fingerprint.forMessage(info, w.from+1, w.began)
	first.Seq = max(first.Seq, first.First)
	if m.Seq >= first.Seq && first.isPurged(info, m) {
		return w.purged(info, m, first.Seq)
	}
	return nil
}

// lostAfterLast returns the error for the loss of everything after the stream's last message, and describes that message. If the message
// cannot be read, it returns that error instead.
func (w *Verifier) lostAfterLast(ctx context.Context, info *streamInfo, m Mark) error {
	reason := endsBeforeReason(info.state, m)
	var last *Message
	if info.state.Last > 0 {
		var err error
		if last, err = w.stream.get(ctx, info.state.Last); err != nil {
			return err
		}
	}
	if last != nil && last.Header.Get(event.HeaderPosition) != "" {
		reason += fmt.Sprintf(" (its last event was committed at %s, position %s)",
			last.Header.Get(event.HeaderCommittedAt), last.Header.Get(event.HeaderPosition))
	}
	lost := w.lost(m, reason)
	lost.From, lost.After = info.state.Last+1, info.state.LastAt
	return lost
}

// checkFingerprint checks whether the stream still has the fingerprint's message, or a reason for not having it.
func (w *Verifier) checkFingerprint(ctx context.Context, info *streamInfo, m Mark, createdAgain bool) error {
	stored, err := w.stream.get(ctx, w.fingerprint.Seq)
	switch {
	case err != nil:
		return err
	case stored != nil && stored.hasID(w.fingerprint.MsgID):
		return nil // this includes a stream that was restored completely
	case stored != nil:
		return w.recreated(ctx, m, w.lost(m, otherMessageReason(stored, w.fingerprint.MsgID)))
	case createdAgain:
		return w.recreated(ctx, m, w.lost(m, fmt.Sprintf("it was recreated at %s", info.created.UTC().Format(time.RFC3339))))
	}
	return w.checkGone(ctx, w.fingerprint, info, m)
}

// checkGone returns an error if the message of a fingerprint, which was just found missing, was purged. info was read before that, so
// it does not show a purge in between. Such a purge must be noticed now, because the fingerprint is about to be replaced.
func (w *Verifier) checkGone(ctx context.Context, gone Fingerprint, info *streamInfo, m Mark) error {
	mayBeOutdated := info.state.Messages > 0 && info.state.First <= gone.Seq
	if mayBeOutdated {
		now, err := w.readInfo(ctx, m)
		if err != nil {
			return err
		}
		if now.created.Equal(info.created) { // otherwise it is another stream, whose beginning shows no purge
			info = now
		}
	}
	if gone.isPurged(info, m) {
		return w.purged(info, m, gone.Seq)
	}
	return nil
}

// recreated corrects how far the loss reaches in a stream that was created again. It reaches to the mark, or to the fingerprint's
// message if that is newer or if the message at the mark is the new stream's own. It returns lost or the error of a request, never nil.
func (w *Verifier) recreated(ctx context.Context, m Mark, lost *LostError) error {
	if m.Seq < w.fingerprint.Seq {
		lost.To = w.fingerprint.Seq
		return lost
	}
	newest, err := w.stream.get(ctx, m.Seq)
	if err != nil {
		return err
	}
	if newest != nil && newest.hasID(m.MsgID) && m.MsgID != "" {
		lost.To = w.fingerprint.Seq
	}
	return lost
}

// updateFingerprint takes the fingerprint of the bridge's newest message. It returns an error if another message is there. If the message is
// gone, the fingerprint is empty. A purge is then only detected if the message's age has a bound: it was the stream's last message,
// or it is newer than the previous fingerprint's.
func (w *Verifier) updateFingerprint(ctx context.Context, info *streamInfo, m Mark) error {
	next := w.fingerprint
	if m.MsgID != "" && (m.Seq != next.Seq || m.MsgID != next.MsgID) {
		next = Fingerprint{}
		stored, err := w.stream.get(ctx, m.Seq)
		wasLastInStream := info.state.Last == m.Seq
		followsFingerprint := w.fingerprint.Seq > 0 && w.fingerprint.Seq < m.Seq
		switch {
		case err != nil:
			return err
		case stored != nil && !stored.hasID(m.MsgID):
			return w.lost(m, otherMessageReason(stored, m.MsgID))
		case stored != nil:
			next = Fingerprint{Seq: m.Seq, MsgID: m.MsgID, StoredAt: stored.At}
		case wasLastInStream || followsFingerprint:
			gone := w.fingerprint.forMessage(info, m.Seq, w.fingerprint.StoredAt)
			if wasLastInStream {
				gone.StoredAt = info.state.LastAt
			}
			if err := w.checkGone(ctx, gone, info, m); err != nil {
				return err
			}
		}
	}
	next.recordStream(info)
	w.fingerprint, w.state = next, info.state
	w.stream.ForgetAcknowledged(next.Seq) // the fingerprint covers them now
	return nil
}

// purged returns the error for the loss of everything before the stream's first message. seq is the stream sequence that showed the purge.
func (w *Verifier) purged(info *streamInfo, m Mark, seq uint64) error {
	lost := w.lost(m, fmt.Sprintf("it was purged: it begins at sequence %d, and its limits do not explain the loss of sequence %d",
		info.state.First, seq))
	lost.To = info.state.First - 1
	return errkind.Purged.Mark(lost)
}

// VerifyMark checks that a stream is still the one that acknowledged the mark. Its last sequence must not be lower than the
// mark's, and the message at the mark must have the same id, unless it was removed since. Otherwise the error is a *LostError.
// Unlike a Verifier it needs no earlier check. It may run at the same time as one.
func (s *Stream) VerifyMark(ctx context.Context, m Mark) error {
	state, err := s.Info(ctx)
	if err != nil {
		var lost *LostError
		if errors.As(err, &lost) {
			lost.From, lost.To = 1, m.Seq
		}
		return err
	}
	if state.Last < m.Seq {
		return &LostError{Stream: s.Name, From: state.Last + 1, To: m.Seq, Reason: endsBeforeReason(state, m)}
	}
	if m.MsgID == "" || m.Seq == 0 {
		return nil
	}
	stored, err := s.get(ctx, m.Seq)
	if err != nil || stored == nil || stored.hasID(m.MsgID) {
		return err
	}
	return &LostError{Stream: s.Name, From: 1, To: m.Seq, Reason: otherMessageReason(stored, m.MsgID)}
}

// endsBeforeReason returns the reason of a loss if a stream ends before the mark.
func endsBeforeReason(state State, m Mark) string {
	return fmt.Sprintf("its last sequence is %d and it has acknowledged %d: it was recreated, restored, or lost messages that were not yet on disk",
		state.Last, m.Seq)
}

// otherMessageReason returns the reason of a loss if a stream holds another message than the one that it acknowledged.
func otherMessageReason(stored *Message, want string) string {
	return fmt.Sprintf("sequence %d holds message %q, but %q was acknowledged there: it was recreated or restored",
		stored.Seq, stored.MsgID(), want)
}
