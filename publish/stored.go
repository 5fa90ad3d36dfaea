package publish

import (
	"context"
	"errors"
	"fmt"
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
	// Data is nil if only headers were read.
	Data []byte
	// At is when the message was stored, by the server's clock.
	At time.Time
}

// MsgID returns the Nats-Msg-Id, "" if there is none.
func (m *Message) MsgID() string { return m.Header.Get(event.HeaderMsgID) }

// hasID reports whether the message has an id from a checkpoint. A stored checkpoint may lack the bytes that are not UTF-8.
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
	// optional is set if the answer is not worth the risk of closing a leaf node's connection.
	optional bool

	Seq     uint64 `json:"seq,omitempty"`
	LastFor string `json:"last_by_subj,omitempty"`
	NextFor string `json:"next_by_subj,omitempty"`
}

// askLeader sends q to the stream's leader, and returns nil if there is no such message. A large answer can close a leaf node's link, so
// use getMsg, which checks that first.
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

// NextMessage returns the first message after a stream sequence whose subject matches a pattern, nil if there is none. Behind a leaf node, it fails
// where a large answer could close the connection.
func (c *Conn) NextMessage(ctx context.Context, stream, pattern string, after uint64) (*Message, error) {
	return c.getMsg(ctx, stream, msgGet{Seq: after + 1, NextFor: pattern, optional: true})
}
