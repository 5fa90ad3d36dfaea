package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
)

// Message is a message that a stream holds.
type Message struct {
	Stream  string
	Seq     uint64
	Subject string
	Header  nats.Header
	Data    []byte    // nil if only headers were read
	At      time.Time // when it was stored, by the server's clock

	// Deprecated: Only ReadMessages fills this. Use At.
	StoredAt time.Time
	// Deprecated: Only ReadMessages fills this. Use ID.
	Table, Run string
	// Deprecated: Only ReadMessages fills this. Use ID.
	Left bool
	// Deprecated: Only ReadMessages fills this. Use Aggregate.
	AggregateType, AggregateID string
	// Deprecated: Only ReadMessages fills this. Use Header with event.HeaderLate.
	Late string
}

// MsgID returns the Nats-Msg-Id, "" if there is none.
func (m *Message) MsgID() string { return m.Header.Get(event.HeaderMsgID) }

// hasID reports whether the message has an id from a checkpoint. Earlier releases did not store the bytes that are not UTF-8.
func (m *Message) hasID(id string) bool { return exactjson.Matches(m.MsgID(), id) }

// ID returns the parsed Nats-Msg-Id. ok is false if the message does not belong to the source.
func (m *Message) ID(source string) (id event.MsgID, ok bool) {
	id, ok = event.ParseMsgID(m.encodedID())
	return id, ok && id.Source == source
}

// Position returns the outbox position, zero if the row was read from its table. The header has the source in front of it.
func (m *Message) Position() event.Position {
	v := m.Header.Get(event.HeaderPosition)
	p, _ := event.ParsePosition(v[strings.LastIndexByte(v, '/')+1:])
	return p
}

// CommittedAt returns when the row was committed, zero if that is not known.
func (m *Message) CommittedAt() time.Time {
	at, _ := time.Parse(time.RFC3339Nano, m.Header.Get(event.HeaderCommittedAt))
	return at
}

// Aggregate returns the type and the id of the row's aggregate. ok is false if the headers cannot be decoded.
func (m *Message) Aggregate() (typ, id string, ok bool) {
	typ, ok1 := event.DecodeHeaderValue(m.Header.Get(event.HeaderAggregateType))
	id, ok2 := event.DecodeHeaderValue(m.Header.Get(event.HeaderAggregateID))
	return typ, id, ok1 && ok2
}

// msgGet is a request to STREAM.MSG.GET, which only a stream's leader answers. A lagging replica may answer a direct get.
type msgGet struct {
	optional bool // the answer is not worth the risk of closing a leaf node's connection

	Seq     uint64 `json:"seq,omitempty"`
	LastFor string `json:"last_by_subj,omitempty"`
	NextFor string `json:"next_by_subj,omitempty"`
}

// askLeader returns nil if there is no such message.
func (c *Conn) askLeader(ctx context.Context, stream string, q msgGet) (*Message, error) {
	var answer struct {
		Message struct {
			Subject string    `json:"subject"`
			Seq     uint64    `json:"seq"`
			Header  []byte    `json:"hdrs"`
			Data    []byte    `json:"data"`
			Time    time.Time `json:"time"`
		} `json:"message"`
	}
	err := c.call(ctx, "STREAM.MSG.GET."+stream, q, &answer)
	if errors.Is(err, context.DeadlineExceeded) { // an earlier release may have written a large entry since
		c.smallFrom.Clear()
	}
	if hasCode(err, codeNoMessage) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read a message of stream %s: %w", stream, err)
	}
	m := &Message{Stream: stream, Seq: answer.Message.Seq, Subject: answer.Message.Subject, Data: answer.Message.Data, At: answer.Message.Time}
	if len(answer.Message.Header) > 0 {
		if m.Header, err = nats.DecodeHeadersMsg(answer.Message.Header); err != nil {
			return nil, fmt.Errorf("read message %d of stream %s: %w", m.Seq, stream, err)
		}
	}
	return m, nil
}

// Message returns the message of a stream at a stream sequence, nil if there is none.
func (c *Conn) Message(ctx context.Context, stream string, seq uint64) (*Message, error) {
	return c.getMsg(ctx, stream, msgGet{Seq: seq})
}

// get returns the message at a stream sequence, nil if there is none.
func (s *Stream) get(ctx context.Context, seq uint64) (*Message, error) {
	return s.conn.Message(ctx, s.Name, seq)
}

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
	case !r.isIn(stored):
		return false, nil
	case r.Varies || stored.Subject == r.Outgoing().Subject || s.isRerouted(r, stored):
		return true, nil
	}
	return s.transforms(ctx)
}

// hasRemovedItself returns ErrForgotten if a message that is younger than the duplicate window can only have been purged. No fingerprint
// shows that if the stream was empty at the last checkpoint.
func (s *Stream) hasRemovedItself(ctx context.Context, seq uint64) (bool, error) {
	info, err := s.conn.streamInfo(ctx, s.Name)
	if err != nil {
		return false, err
	}
	var limits Fingerprint
	limits.seen(info)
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
	return len(s.own) > 0 && !coveredByAny(s.own, stored.Subject)
}

// isIn reports whether a stored message has the headers and the body of the message that r is about to send. It ignores
// headers that may differ, and the body if that varies.
func (r *Row) isIn(stored *Message) bool {
	m, same := r.Outgoing(), 0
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

func (r *Row) mayDiffer(header string) bool {
	if strings.HasPrefix(header, "ce-") { // derived from the others, and absent before a change of the format
		return true
	}
	return varyingHeaders[header] || slices.ContainsFunc(r.VaryingHeaders, func(h event.HeaderField) bool { return strings.EqualFold(h.Name, header) })
}

// varyingHeaders holds the headers in which two messages of one row may differ. They depend on when and from where the row was
// read, and on whether it was sent in a batch.
var varyingHeaders = map[string]bool{
	event.HeaderPosition: true, event.HeaderCommittedAt: true, event.HeaderLate: true,
	HeaderBatchID: true, HeaderBatchSequence: true, HeaderBatchCommit: true,
}

// Headers of the messages of an atomic batch. The stream stores them.
const (
	HeaderBatchID       = "Nats-Batch-Id"
	HeaderBatchSequence = "Nats-Batch-Sequence"
	HeaderBatchCommit   = "Nats-Batch-Commit"
)

// NextMessage returns the first message after a stream sequence whose subject matches a pattern, nil if there is none. Behind a leaf node, it fails
// where a large answer could close the connection.
func (c *Conn) NextMessage(ctx context.Context, stream, pattern string, after uint64) (*Message, error) {
	return c.getMsg(ctx, stream, msgGet{Seq: after + 1, NextFor: pattern, optional: true})
}
