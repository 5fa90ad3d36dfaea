package publish

import (
	"context"
	"errors"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// searchAll is how many messages at the end of a stream are searched under every subject. A subject does not show whose message it is,
// because templates change and the server can map subjects. But a start must not read all that other writers have ever stored.
const searchAll = 100_000

// SetWritten declares what a checkpoint knows about the stored messages: the subjects to which they were published, and the stream
// sequence of one that the stream has acknowledged. ReadTail reads only these subjects of a very long tail, unless that message is
// stored under another one.
func (s *Stream) SetWritten(subjects []string, acknowledged uint64) {
	s.written, s.acknowledged = subjects, acknowledged
}

// forTail returns the Stream from which to read a tail with so many messages. Above searchAll, that is a copy that reads only the bridge's
// subjects: see SetWritten. s itself is the safe answer, and only slower. Ignore the Stream after an error.
func (s *Stream) forTail(ctx context.Context, messages uint64, source string) (*Stream, error) {
	if messages <= searchAll || len(s.written) == 0 {
		return s, nil
	}
	narrow := *s
	narrow.ReadOnly(s.written)
	m, err := s.get(ctx, max(s.acknowledged, 1))
	if m == nil {
		return &narrow, err
	}
	if _, own := m.ID(source); own && !wildcard.AnyCovers(narrow.filter, m.Subject) {
		return s, nil
	}
	return &narrow, nil
}

// LastEvent returns the newest event of the source that has an outbox position, nil if there is none or the stream does not exist. It
// searches the stream's last 100,000 sequences, and the last message under each of the subjects.
func (c *Conn) LastEvent(ctx context.Context, stream string, subjects []string, source string) (last *Message, err error) {
	info, err := c.streamInfo(ctx, stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	take := func(m *Message) {
		if _, own := m.ID(source); !own || m.Position().IsZero() {
			return
		}
		if last == nil || m.Seq > last.Seq {
			last = m
		}
	}
	for _, subject := range slices.Concat(subjects, []string{">"}) {
		m, err := c.getMsg(ctx, stream, msgGet{LastFor: subject})
		if err != nil {
			return nil, err
		}
		if m != nil {
			take(m)
		}
	}

	end := info.state.Last
	after := end - min(end, searchAll)
	if last != nil {
		after = max(after, last.Seq)
	}
	s := &Stream{Name: stream, Retention: info.config.Retention, conn: c}
	for m, err := range s.Read(ctx, after, end) {
		if err != nil {
			return nil, err
		}
		take(m)
	}
	return last, nil
}
