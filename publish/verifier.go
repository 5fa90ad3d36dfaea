package publish

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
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
func (v *Verifier) Stream() *Stream { return v.stream }

// Fingerprint returns what the last successful check saw. After a purge, it may describe a purged message instead.
func (v *Verifier) Fingerprint() Fingerprint { return v.fingerprint }

// State returns what the stream held at the last successful Check, or later.
func (v *Verifier) State() State { return v.state }

// Outdated is [Stream.Outdated] as of the last check. It sends no request.
func (v *Verifier) Outdated() bool { return v.last != nil && v.stream.differsFrom(v.last) }

// Check asks the stream's leader, with one small request unless something has changed. m is the newest message of the bridge that
// was acknowledged before the call. The error is a *LostError if the stream was deleted, created again, restored to an older
// state or purged, and a *NotCoveredError if a subject was removed. After any other error nothing is known. A purge that the
// stream's own limits can explain is not detected: see Fingerprint.
//
// A successful check moves the fingerprint to m, if m has an id. One *LostError is only a suspicion, so call Check through ConfirmLoss.
func (v *Verifier) Check(ctx context.Context, m Mark) error {
	info, err := v.readInfo(ctx, m)
	if err != nil {
		return err
	}
	if err := v.checkRecent(info, m); err != nil {
		return err
	}

	unchanged := v.fingerprint.Seq == m.Seq && v.stream.checkOwn(info) == nil && info.state == v.state
	if unchanged && v.fingerprint.provesIntact(info, m) {
		return nil
	}
	if err := v.compare(ctx, info, m); err != nil {
		return err
	}
	if err := v.stream.checkOwn(info); err != nil {
		return err
	}
	return v.updateFingerprint(ctx, info, m)
}

// QuickCheck is Check without the subjects, and without requests for single messages unless there is a reason for doubt. It is
// fast enough to run before every checkpoint. Without such a reason, Fingerprint and State stay as they were.
func (v *Verifier) QuickCheck(ctx context.Context, m Mark) error {
	info, err := v.readInfo(ctx, m)
	if err != nil {
		return err
	}
	if err := v.checkRecent(info, m); err != nil {
		return err
	}

	if v.fingerprint.provesIntact(info, m) {
		return nil
	}
	if err := v.compare(ctx, info, m); err != nil {
		return err
	}
	return v.updateFingerprint(ctx, info, m)
}

// readInfo asks for the stream's state, and remembers the answer for Outdated. The first answer also sets began and from, the baseline
// against which checkWithoutFingerprint detects a purge.
//
// If the stream does not exist, the error is a *LostError up to m. That is only a suspicion, because readInfo asks once: see ConfirmLoss.
func (v *Verifier) readInfo(ctx context.Context, m Mark) (*streamInfo, error) {
	info, err := v.stream.conn.streamInfo(ctx, v.stream.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, v.lost(m, "it does not exist any more")
	}
	if err != nil {
		return nil, fmt.Errorf("read state of stream %s: %w", v.stream.Name, err)
	}
	v.last = info
	if v.began.IsZero() {
		v.began, v.from = info.now, info.state.Last
		if v.began.IsZero() {
			v.began = time.Now()
		}
	}
	return info, nil
}

// lost returns the error for the loss of everything that the stream held at the last check.
func (v *Verifier) lost(m Mark, reason string) *LostError {
	return &LostError{
		Stream: v.stream.Name, From: max(1, v.fingerprint.First), To: m.Seq,
		After: v.fingerprint.FirstAt, Reason: reason,
	}
}

// compare checks the stream's state against the mark and the fingerprint. It returns a *LostError, or the error of a request. A new
// creation time alone is no loss, because the stream may have been restored completely, or the server may have changed it.
func (v *Verifier) compare(ctx context.Context, info *streamInfo, m Mark) error {
	known := v.fingerprint.Seq > 0 || m.MsgID != ""
	createdAgain := known && !v.fingerprint.Created.IsZero() && !v.fingerprint.Created.Equal(info.created)
	switch {
	case info.state.Last < m.Seq && createdAgain:
		return v.lost(m, fmt.Sprintf("it was recreated at %s: its last sequence is %d and it has acknowledged %d",
			info.created.UTC().Format(time.RFC3339), info.state.Last, m.Seq))
	case info.state.Last < m.Seq:
		return v.lostAfterLast(ctx, info, m)
	case info.state.Last < v.fingerprint.Seq && !createdAgain: // a checkpoint's mark stays behind while rows are in flight
		return v.lostAfterLast(ctx, info, Mark{Seq: v.fingerprint.Seq})
	case v.fingerprint.Seq == 0:
		return v.checkWithoutFingerprint(info, m)
	}
	return v.checkFingerprint(ctx, info, m, createdAgain && !v.fingerprint.isOf(info))
}

// checkWithoutFingerprint checks a stream that has no fingerprint yet. What it has stored since the first check must still be there, or its
// own limits must have removed it. Messages that were already gone at the last check are left out.
func (v *Verifier) checkWithoutFingerprint(info *streamInfo, m Mark) error {
	first := v.fingerprint.forMessage(info, v.from+1, v.began)
	first.Seq = max(first.Seq, first.First)
	if m.Seq >= first.Seq && first.isPurged(info, m) {
		return v.purged(info, m, first.Seq)
	}
	return nil
}

// lostAfterLast returns the error for the loss of everything after the stream's last message, and describes that message. If the message
// cannot be read, it returns that error instead.
func (v *Verifier) lostAfterLast(ctx context.Context, info *streamInfo, m Mark) error {
	reason := endsBeforeReason(info.state, m)
	var last *Message
	if info.state.Last > 0 {
		var err error
		if last, err = v.stream.get(ctx, info.state.Last); err != nil {
			return err
		}
	}
	if last != nil && last.Header.Get(event.HeaderPosition) != "" {
		reason += fmt.Sprintf(" (its last event was committed at %s, position %s)",
			last.Header.Get(event.HeaderCommittedAt), last.Header.Get(event.HeaderPosition))
	}
	lost := v.lost(m, reason)
	lost.From, lost.After = info.state.Last+1, info.state.LastAt
	return lost
}

// checkFingerprint checks whether the stream still has the fingerprint's message, or a reason for not having it.
func (v *Verifier) checkFingerprint(ctx context.Context, info *streamInfo, m Mark, createdAgain bool) error {
	stored, err := v.stream.get(ctx, v.fingerprint.Seq)
	switch {
	case err != nil:
		return err
	case stored != nil && stored.hasID(v.fingerprint.MsgID):
		return nil // this includes a stream that was restored completely
	case stored != nil:
		return v.recreated(ctx, m, v.lost(m, otherMessageReason(stored, v.fingerprint.MsgID)))
	case createdAgain:
		return v.recreated(ctx, m, v.lost(m, fmt.Sprintf("it was recreated at %s", info.created.UTC().Format(time.RFC3339))))
	}
	return v.checkGone(ctx, v.fingerprint, info, m)
}

// checkGone returns an error if the message of a fingerprint, which was just found missing, was purged. info was read before that, so
// it does not show a purge in between. Such a purge must be noticed now, because the fingerprint is about to be replaced.
func (v *Verifier) checkGone(ctx context.Context, gone Fingerprint, info *streamInfo, m Mark) error {
	mayBeOutdated := info.state.Messages > 0 && info.state.First <= gone.Seq
	if mayBeOutdated {
		now, err := v.readInfo(ctx, m)
		if err != nil {
			return err
		}
		if now.created.Equal(info.created) { // otherwise it is another stream, whose beginning shows no purge
			info = now
		}
	}
	if gone.isPurged(info, m) {
		return v.purged(info, m, gone.Seq)
	}
	if !gone.Consumed && info.state.Messages > 0 && info.state.First <= gone.Seq {
		return v.noteDeleted(ctx, gone.Seq, info)
	}
	return nil
}

// noteDeleted records that the message at seq was deleted while older ones remained. Only a maximum age needs the time of the newest one.
func (v *Verifier) noteDeleted(ctx context.Context, seq uint64, info *streamInfo) error {
	v.fingerprint.Deleted, v.fingerprint.RemainingAt = seq, info.state.FirstAt
	if info.config.MaxAge == 0 {
		return nil
	}
	last, err := v.stream.searchLast(ctx, ">", info.state.First, seq)
	if err != nil {
		return err
	}
	newest, err := v.stream.get(ctx, last)
	if newest != nil {
		v.fingerprint.RemainingAt = newest.At
	}
	return err
}

// recreated corrects how far the loss reaches in a stream that was created again. It reaches to the mark, or to the fingerprint's
// message if that is newer or if the message at the mark is the new stream's own. It returns lost or the error of a request, never nil.
func (v *Verifier) recreated(ctx context.Context, m Mark, lost *LostError) error {
	if m.Seq < v.fingerprint.Seq {
		lost.To = v.fingerprint.Seq
		return lost
	}
	newest, err := v.stream.get(ctx, m.Seq)
	if err != nil {
		return err
	}
	if newest != nil && newest.hasID(m.MsgID) && m.MsgID != "" {
		lost.To = v.fingerprint.Seq
	}
	return lost
}

// updateFingerprint takes the fingerprint of the bridge's newest message. It returns an error if another message is there.
// If the message is gone, the fingerprint is empty. A purge is then only detected if the message's age has a bound: it was
// the stream's last message, it is newer than the previous fingerprint's, or an earlier check has seen where the same stream
// began.
func (v *Verifier) updateFingerprint(ctx context.Context, info *streamInfo, m Mark) error {
	next := v.fingerprint
	if m.MsgID != "" && (m.Seq != next.Seq || m.MsgID != next.MsgID) {
		next = Fingerprint{}
		stored, err := v.stream.get(ctx, m.Seq)
		wasLastInStream := info.state.Last == m.Seq
		followsFingerprint := v.fingerprint.Seq > 0 && v.fingerprint.Seq < m.Seq
		isFirstOfKnownStream := v.fingerprint.Seq == 0 && v.fingerprint.isOf(info)
		switch {
		case err != nil:
			return err
		case stored != nil && !stored.hasID(m.MsgID):
			return v.lost(m, otherMessageReason(stored, m.MsgID))
		case stored != nil:
			next = Fingerprint{Seq: m.Seq, MsgID: m.MsgID, StoredAt: stored.At}
		case wasLastInStream || followsFingerprint || isFirstOfKnownStream:
			gone := v.fingerprint.forMessage(info, m.Seq, v.fingerprint.StoredAt)
			if isFirstOfKnownStream {
				gone.StoredAt = v.fingerprint.earliestUnchecked()
			}
			if wasLastInStream {
				gone.StoredAt = info.state.LastAt
			}
			if err := v.checkGone(ctx, gone, info, m); err != nil {
				return err
			}
		}
	}
	if v.fingerprint.Deleted == m.Seq {
		next.Deleted, next.RemainingAt = m.Seq, v.fingerprint.RemainingAt
	}
	next.SubjectLimit = v.fingerprint.SubjectLimit
	next.recordStream(info)
	v.fingerprint, v.state = next, info.state
	v.stream.ForgetAcknowledged(next.Seq) // the fingerprint covers them now
	return nil
}

// purged returns the error for the loss of everything before the stream's first message. seq is the stream sequence that showed the purge.
func (v *Verifier) purged(info *streamInfo, m Mark, seq uint64) error {
	lost := v.lost(m, fmt.Sprintf("it was purged: it begins at sequence %d, and its limits do not explain the loss of sequence %d",
		info.state.First, seq))
	lost.To = info.state.First - 1
	lost.Err = ErrPurged
	return lost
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
