package publish

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// ErrForgotten means that a stream reports a row as a duplicate of a message that it has lost. The row is not stored, and the
// stream refuses it until its duplicate window has passed.
var ErrForgotten = errors.New("the stream rejects the row as a duplicate of a message that it has lost")

// VerifyDuplicate reports whether the message at stream sequence seq is r's own event, after the stream has acknowledged r as a
// duplicate of it. The id alone proves nothing: applications can use an id again, and other clients can write any id. If the
// message was removed since, it counts as r's own, because some streams remove consumed or superseded messages within seconds.
// But if it was lost or purged, or r is known to be missing, the error is ErrForgotten.
func (s *Stream) VerifyDuplicate(ctx context.Context, seq uint64, r *Row) (same bool, err error) {
	stored, err := s.get(ctx, seq)
	switch {
	case err != nil:
		return false, err
	case stored == nil && (seq <= s.lost || r.Missing):
		return false, ErrForgotten
	case stored == nil:
		return s.hasRemovedItself(ctx, seq)
	case r.isEarlierAttempt(stored):
		return true, nil
	case !r.isIn(stored):
		return false, nil
	case r.Varies || stored.Subject == r.Outgoing().Subject || s.isRerouted(r, stored):
		return true, nil
	}
	// Only the subject differs. The message is r's own if the stream has changed that subject itself.
	return s.transforms(ctx)
}

// isEarlierAttempt reports whether r was parked, and a stored message comes from the same insert. Their contents may differ, because each
// retry may read a corrected row. A restore can repeat a position, but not its commit time.
func (r *Row) isEarlierAttempt(stored *Message) bool {
	if !r.OutOfOrder || r.Position.IsZero() || stored.Position() != r.Position {
		return false
	}
	committed := event.Header{Name: event.HeaderCommittedAt, Value: stored.Header.Get(event.HeaderCommittedAt)}
	return slices.Contains(r.Outgoing().Headers, committed)
}

// hasRemovedItself is the result of VerifyDuplicate for a message that is gone, although it is younger than the duplicate window. It
// returns ErrForgotten if only a purge explains that. No fingerprint shows such a purge if the stream was empty at the last checkpoint. If
// a limit or a single deletion explains it, the result is true: the row counts as stored.
func (s *Stream) hasRemovedItself(ctx context.Context, seq uint64) (bool, error) {
	info, err := s.conn.streamInfo(ctx, s.Name)
	if err != nil {
		return false, err
	}
	var limits Fingerprint
	limits.recordStream(info)
	expires := limits.MaxAge > 0 && limits.MaxAge <= s.DuplicateWindow+ageSlack
	removes := limits.Consumed || limits.Limited || expires
	if !removes && seq < info.state.First {
		return false, ErrForgotten
	}
	return true, nil
}

// isRerouted reports whether an edited template or a subject mapping explains why a message with r's content has another subject.
// Otherwise two rows with one id may have chosen different subjects.
func (s *Stream) isRerouted(r *Row, stored *Message) bool {
	if r.DerivedSubject {
		return true
	}
	if at := stored.Position(); !at.IsZero() && !r.Position.IsZero() {
		return at == r.Position
	}
	return len(s.own) > 0 && !wildcard.AnyCovers(s.own, stored.Subject)
}

// isIn reports whether a stored message has the headers and the body of the message that r is about to send. It ignores
// headers that may differ, and the body if that varies.
func (r *Row) isIn(stored *Message) bool {
	m := r.Outgoing()
	if r.isOtherCloudEvent(stored) {
		return false
	}
	// same counts the compared headers of m. The stored message must have no others.
	same := 0
	for _, h := range m.Headers {
		switch {
		case r.mayDiffer(h.Name):
		case !slices.Contains(stored.Header[h.Name], h.Value):
			return false
		default:
			same++
		}
	}
	for name, values := range stored.Header {
		if !r.mayDiffer(name) {
			same -= len(values)
		}
	}
	return same == 0 && (r.Varies || bytes.Equal(stored.Data, m.Body))
}

// isOtherCloudEvent reports whether the application has given r and a stored message different values of ce-id. A ce-id that is absent, or
// only repeats the message id, is not the application's. mayDiffer ignores all ce- headers, so only this compares it.
func (r *Row) isOtherCloudEvent(stored *Message) bool {
	isOwn := func(id, msgID string) bool {
		return id != "" && id != string(event.AppendAttribute(nil, []byte(msgID)))
	}
	m := r.Outgoing()
	for _, h := range m.Headers {
		if strings.EqualFold(h.Name, event.HeaderCloudEventsID) && !r.varies(h.Name) {
			other := stored.Header.Get(h.Name)
			return other != h.Value && isOwn(h.Value, m.ID) && isOwn(other, stored.MsgID())
		}
	}
	return false
}

// mayDiffer reports whether a header is ignored when r is compared with a stored message.
func (r *Row) mayDiffer(header string) bool {
	if strings.HasPrefix(header, "ce-") { // they come and go with a change of the format
		return true
	}
	if event.IsCredential(header) { // releases up to 0.13.0 have published those of a row
		return true
	}
	return varyingHeaders[header] || r.varies(header)
}

// varies reports whether a header is one of r.VaryingHeaders.
func (r *Row) varies(header string) bool {
	return slices.ContainsFunc(r.VaryingHeaders, func(h event.HeaderField) bool { return strings.EqualFold(h.Name, header) })
}

// varyingHeaders holds the headers in which two messages of one row may differ. They depend on when and from where the row was
// read, and on whether it was sent in a batch.
//
// A new header usually belongs here. Messages of earlier releases lack it, so if it were compared, their rows would count as other
// events after an upgrade, and be stored again under a new id. TestEveryHeaderIsComparedOrIgnored asks for the decision.
var varyingHeaders = map[string]bool{
	event.HeaderPosition: true, event.HeaderCommittedAt: true, event.HeaderLate: true,
	HeaderBatchID: true, HeaderBatchSequence: true, HeaderBatchCommit: true,
	headerUnannounced: true,
}

// headerUnannounced is in stored messages of the changes that format 1 had parked without an outbox row. A new message lacks it.
const headerUnannounced = "Tidegate-Unannounced"

// Headers of the messages of an atomic batch. The stream stores them. They are instructions to the server, so a consumer that forwards
// a message to another stream must drop them.
const (
	HeaderBatchID       = "Nats-Batch-Id"
	HeaderBatchSequence = "Nats-Batch-Sequence"
	HeaderBatchCommit   = "Nats-Batch-Commit"
)
