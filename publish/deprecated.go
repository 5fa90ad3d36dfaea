package publish

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
)

// StolenError means that another process has written the source's checkpoint.
//
// Deprecated: Use [ConflictError].
type StolenError = ConflictError

// DuplicateError means that the stream acknowledged a row's message as a duplicate.
//
// Deprecated: Use ordered.DuplicateError.
type DuplicateError struct {
	Row *Row
	Seq uint64
}

func (e *DuplicateError) Error() string {
	return fmt.Sprintf("store message: %q is already at sequence %d of %s", e.Row.Outgoing().ID, e.Seq, e.Row.Stream.Name)
}

// Witness describes a stream and one message in it.
//
// Deprecated: Use [Fingerprint].
type Witness = Fingerprint

// Watch checks repeatedly that a stream still holds what it acknowledged.
//
// Deprecated: Use [Verifier].
type Watch = Verifier

// Watch returns a Verifier of s.
//
// Deprecated: Use [Stream.NewVerifier].
func (s *Stream) Watch(w Witness) *Watch { return s.NewVerifier(w) }

// Witness returns what the last successful check saw.
//
// Deprecated: Use [Verifier.Fingerprint].
func (v *Verifier) Witness() Witness { return v.Fingerprint() }

// Look checks the stream.
//
// Deprecated: Use [Verifier.Check].
func (v *Verifier) Look(ctx context.Context, m Mark) error { return v.Check(ctx, m) }

// Glance checks the stream with fewer requests.
//
// Deprecated: Use [Verifier.QuickCheck].
func (v *Verifier) Glance(ctx context.Context, m Mark) error { return v.QuickCheck(ctx, m) }

// Own returns the subjects to which the bridge publishes.
//
// Deprecated: Use [Stream.StoredUnder], which allows for subject transforms.
func (s *Stream) Own() []string { return s.own }

// KnowExactly declares that messages up to a stream sequence may belong to another history.
//
// Deprecated: Use [Stream.IgnoreOrderUpTo].
func (s *Stream) KnowExactly(upto uint64) { s.IgnoreOrderUpTo(upto) }

// KnowLost declares that the stream has lost messages up to a stream sequence.
//
// Deprecated: Use [Stream.SetLostUpTo].
func (s *Stream) KnowLost(upto uint64) { s.SetLostUpTo(upto) }

// Peek returns a source's checkpoint, nil if there is none.
//
// Deprecated: Use [Conn.ReadCheckpoint].
func (c *Conn) Peek(ctx context.Context, source string) (*Checkpoint, error) {
	return c.ReadCheckpoint(ctx, source)
}

// ReadTail reads what s holds of the source after a stream sequence.
//
// Deprecated: Use [Stream.ReadTail].
func (c *Conn) ReadTail(ctx context.Context, s *Stream, after uint64, source string) (*Tail, error) {
	return s.ReadTail(ctx, after, source)
}

// VerifyMark checks that s is still the stream that acknowledged the mark.
//
// Deprecated: Use [Stream.VerifyMark].
func (c *Conn) VerifyMark(ctx context.Context, s *Stream, m Mark) error { return s.VerifyMark(ctx, m) }

// VerifyDuplicate reports whether the message at a stream sequence has r's id and, if both have one, r's outbox position.
//
// Deprecated: Use [Stream.VerifyDuplicate], which compares the content.
func (c *Conn) VerifyDuplicate(ctx context.Context, s *Stream, seq uint64, r *Row) (same bool, err error) {
	stored, err := s.get(ctx, seq)
	if err != nil {
		return false, err
	}
	if stored == nil {
		return s.VerifyDuplicate(ctx, seq, r)
	}
	there := stored.Header.Get(event.HeaderPosition)
	elsewhere := func(h event.Header) bool { return h.Name == event.HeaderPosition && there != "" && h.Value != there }
	return stored.MsgID() == r.Outgoing().ID && !slices.ContainsFunc(r.Msg.Headers, elsewhere), nil
}

// Copy is a message that a stream holds.
//
// Deprecated: Use [Message].
type Copy struct {
	Stream  string
	Seq     uint64
	Subject string
	Headers nats.Header
	// At is when the message was stored, by the server's clock.
	At time.Time
}

// Find returns the messages with an id that a stream holds under a subject after a stream sequence, and the stream's state.
//
// Deprecated: Use [Stream.Read] and [Message.MsgID].
func (c *Conn) Find(ctx context.Context, stream, subject, msgID string, after uint64) ([]Copy, State, error) {
	s, err := c.OpenStream(ctx, stream, []string{subject})
	if err != nil {
		return nil, State{}, err
	}
	s.ReadOnly(s.own)
	state, err := s.Info(ctx)
	if err != nil {
		return nil, State{}, err
	}
	if after > state.Last { // the stream was created again
		after = 0
	}
	var copies []Copy
	for m, err := range s.Read(ctx, after, state.Last) {
		if err != nil {
			return nil, state, err
		}
		if m.MsgID() == msgID {
			copies = append(copies, Copy{Stream: stream, Seq: m.Seq, Subject: m.Subject, Headers: m.Header, At: m.At})
		}
	}
	return copies, state, nil
}

// Event is a stored message that has an outbox position.
//
// Deprecated: Use [Message].
type Event struct {
	Stream      string    `json:"stream"`
	Seq         uint64    `json:"seq"`
	Subject     string    `json:"subject"`
	MsgID       string    `json:"msg_id"`
	Position    string    `json:"position"`
	CommittedAt time.Time `json:"committed_at,omitzero"`
}

// ReadEvents calls each, in order, for the source's events after a stream sequence whose outbox position is beyond.
//
// Deprecated: Use [Stream.Read] and [Message.Position].
func (c *Conn) ReadEvents(ctx context.Context, s *Stream, after uint64, source string, beyond func(event.Position) bool, each func(Event)) error {
	state, err := s.Info(ctx)
	if err != nil {
		return err
	}
	return s.read(ctx, after, state.Last, func(m *Message) bool {
		if m.isEventOf(source) && beyond(m.Position()) {
			each(Event{s.Name, m.Seq, m.Subject, m.MsgID(), m.Position().String(), m.CommittedAt()})
		}
		return true
	})
}

func (m *Message) isEventOf(source string) bool {
	_, ok := m.ID(source)
	return ok && !m.Position().IsZero()
}

// Before returns the stream sequence before the source's first event whose outbox position is beyond, the stream's last if there
// is none. It reads only as much of the stream's end as it needs.
//
// Deprecated: Use [Stream.Read] and [Message.Position].
func (c *Conn) Before(ctx context.Context, s *Stream, source string, beyond func(event.Position) bool) (seq uint64, err error) {
	const unordered = 1 << 14 // the most events between two that are not in the order of their positions
	state, err := s.Info(ctx)
	if err != nil {
		return 0, err
	}
	for window := uint64(2 * unordered); ; window *= 4 {
		after, earlier := state.Last-min(state.Last, window), 0
		seq = state.Last
		err := s.read(ctx, after, state.Last, func(m *Message) bool {
			switch {
			case !m.isEventOf(source):
			case beyond(m.Position()):
				seq = m.Seq - 1
				return false
			default:
				earlier++
			}
			return true
		})
		if err != nil || earlier >= unordered || after < max(state.First, 1) {
			return seq, err
		}
	}
}

// ReadMessages calls each, in order, for the source's messages in (after, last]. It fills their deprecated fields.
//
// Deprecated: Use [Stream.ReadWithRetry] and [Message.ID].
func (c *Conn) ReadMessages(ctx context.Context, s *Stream, after, last uint64, source string, each func(*Message) error) error {
	for m, err := range s.ReadWithRetry(ctx, after, last) {
		if err != nil {
			return err
		}
		id, ok := m.ID(source)
		if !ok {
			continue
		}
		m.Left, m.Run = id.Left, id.Run
		m.StoredAt = m.At
		m.Table = id.Table
		m.Late = m.Header.Get(event.HeaderLate)
		m.AggregateType, m.AggregateID, _ = m.Aggregate()
		if err := each(m); err != nil {
			return err
		}
	}
	return nil
}
