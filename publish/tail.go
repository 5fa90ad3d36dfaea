package publish

import (
	"context"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
)

// Tail holds what a stream has of one source after a mark. A row from the WAL is recognised by its message id and its exact
// position, a row that was read from its table by its message id and its aggregate. Nothing less is proof: any client that may
// publish to the stream can write an id, or a position far ahead.
type Tail struct {
	Stream *Stream
	// Last is the stream's last sequence when the reading began.
	Last uint64
	// Count is the number of messages of the source that were read.
	Count int
	// Highest is the highest outbox position that was read.
	Highest event.Position
	// Newest is Highest without the messages whose order proves nothing: see Stream.IgnoreOrderUpTo and Stream.SetLostUpTo.
	Newest event.Position

	source string
	// stored holds the stream sequence of each message.
	stored map[place]uint64
	// inserts holds the stream sequence of each row from the WAL, for HasInsert.
	inserts map[insert]uint64
	// anonymous is inserts without the ids. HasInsertAt makes it.
	anonymous map[insert]uint64
	// highest holds the highest position of each aggregate, by its key.
	highest map[string]event.Position
	// survivors is like highest, for the messages that remain where others were lost: see Stream.SetLostUpTo.
	survivors map[string]event.Position
	// markers holds the position of the last marker of each published table.
	markers map[string]event.Position
	// removed is set if the stream may have removed messages that it stored after the Mark.
	removed bool
	// lastID is the id of the message at Last, if that belongs to the source.
	lastID  string
	scratch []byte
}

// place identifies a row's message: by its id and position, or by its id and aggregate if the row was read from its table.
type place struct {
	// msgID lacks what ordered.Publisher.Rename adds: see event.OwnMsgID.
	msgID    string
	position event.Position
	// aggregate is the row's event.AggregateKey.
	aggregate string
}

// insert identifies a row from the WAL without the time in its message id. A restore can repeat its position, but not its commit time.
type insert struct {
	id       string
	position event.Position
	// committed is the commit time in microseconds since 1970.
	committed int64
}

// ReadTail reads the headers of the source's messages that s holds after a stream sequence. It reads up to the last sequence that
// the leader reported at the start, and changes nothing in the stream.
func (s *Stream) ReadTail(ctx context.Context, after uint64, source string) (*Tail, error) {
	return s.ReadUncovered(ctx, after, 0, source)
}

// ReadUncovered is ReadTail without the messages before the sequence covered whose rows were read from their tables: see Checkpoint.Covered.
func (s *Stream) ReadUncovered(ctx context.Context, after, covered uint64, source string) (*Tail, error) {
	state, err := s.Info(ctx)
	if err != nil {
		return nil, err
	}
	from, err := s.forTail(ctx, min(state.Messages, state.Last-min(after, state.Last)), source)
	if err != nil {
		return nil, err
	}
	t := NewTail(s, source, after, state)
	for m, err := range from.Read(ctx, after, state.Last) {
		if err != nil {
			return nil, err
		}
		if m.Seq >= covered || !m.Position().IsZero() {
			t.Add(m)
		}
	}
	return t, nil
}

// NewTail returns an empty tail for what a stream in this state holds after a stream sequence. Add fills it.
func NewTail(s *Stream, source string, after uint64, state State) *Tail {
	return &Tail{
		Stream:    s,
		Last:      state.Last,
		source:    source,
		inserts:   make(map[insert]uint64),
		stored:    make(map[place]uint64),
		highest:   make(map[string]event.Position),
		survivors: make(map[string]event.Position),
		markers:   make(map[string]event.Position),
		removed:   s.removes() || state.First > after+1 || state.Deleted > 0,
	}
}

// Mark returns the end of the stream when the reading began.
func (t *Tail) Mark() Mark { return Mark{Seq: t.Last, MsgID: t.lastID} }

// Stored returns the stream sequence at which the stream holds r.
func (t *Tail) Stored(r *Row) (seq uint64, ok bool) {
	return t.Has([]byte(r.Msg.ID), r.Aggregate, r.Position)
}

// Began returns the stream sequence at which the stream holds r's First, if r has one that is not known to be stored.
func (t *Tail) Began(r *Row) (seq uint64, ok bool) {
	if r.Outgoing() == &r.Msg {
		return 0, false
	}
	return t.Has([]byte(r.First.ID), r.Aggregate, r.Position)
}

// Has returns the stream sequence of a row's message. p is the row's outbox position, zero if it was read from its table. It also finds a
// message whose id has no time in it, as format 1 wrote it.
func (t *Tail) Has(msgID, aggregate []byte, p event.Position) (seq uint64, ok bool) {
	if p.Compare(t.Highest) > 0 {
		return 0, false
	}
	id := string(msgID)
	if seq, ok = t.stored[t.placeOf(id, aggregate, p)]; ok {
		return seq, true
	}
	if id, ok = undatedID(id); ok {
		seq, ok = t.stored[t.placeOf(id, aggregate, p)]
	}
	return seq, ok
}

// HasInsert returns the stream sequence of the message of an outbox row from the WAL. Unlike Has, it finds
// the message after created_at was added, unmapped, or mapped to another column.
func (t *Tail) HasInsert(ev *event.Event) (seq uint64, ok bool) {
	if ev.Table.Changes || ev.Position.Compare(t.Highest) > 0 {
		return 0, false
	}
	seq, ok = t.inserts[insert{string(ev.ID), ev.Position, ev.CommittedAt.UnixMicro()}]
	return seq, ok
}

// HasInsertAt is HasInsert for a row whose id is unknown. It finds no message that is added after its first call.
func (t *Tail) HasInsertAt(p event.Position, committed time.Time) (seq uint64, ok bool) {
	if t.Stream.bucket {
		return 0, false
	}
	if t.anonymous == nil {
		t.anonymous = make(map[insert]uint64, len(t.inserts))
		for known, seq := range t.inserts {
			known.id = ""
			t.anonymous[known] = seq
		}
	}
	seq, ok = t.anonymous[insert{position: p, committed: committed.UnixMicro()}]
	return seq, ok
}

func (t *Tail) placeOf(msgID string, aggregate []byte, p event.Position) place {
	switch {
	case t.Stream.bucket:
		return place{msgID: msgID}
	case p.IsZero():
		return place{msgID: event.OwnMsgID(msgID), aggregate: string(aggregate)}
	}
	return place{msgID: event.OwnMsgID(msgID), position: p}
}

// Overtaken reports whether the stream holds a later row of an aggregate than the one at outbox position p. removed is set if the
// row at p may have been stored and removed since, as streams with limits do. Otherwise it was never stored. Ignore removed unless yes is
// set. Among the survivors of an accepted loss, only a limit per subject counts as removal.
func (t *Tail) Overtaken(aggregate []byte, p event.Position) (removed, yes bool) {
	switch {
	case p.IsZero():
		return false, false
	case p.Compare(t.highest[string(aggregate)]) < 0:
		return t.removed, true
	}
	return t.Stream.MaxMsgsPerSubject > 0, p.Compare(t.survivors[string(aggregate)]) < 0
}

// RemovedAtMarker reports whether the change or marker of a published table at outbox position p was stored and removed since. A later
// marker shows that for a change, and any later message of the table for a marker.
func (t *Tail) RemovedAtMarker(table string, marker bool, p event.Position) bool {
	if !t.removed || p.IsZero() || p.Compare(t.Newest) >= 0 {
		return false
	}
	if marker {
		prefix := strings.TrimSuffix(string(event.AggregateKey(nil, table, nil, nil)), "\x00") // without the length of the type
		for aggregate, at := range t.highest {
			if strings.HasPrefix(aggregate, prefix) && p.Compare(at) < 0 {
				return true
			}
		}
	}
	return p.Compare(t.markers[table]) < 0
}

// Add records a message if it belongs to the source. Has finds every such message. One up to Stream.unordered does not count for Newest or
// as a marker, and one up to Stream.foreign overtakes no row either.
func (t *Tail) Add(m *Message) {
	id, ok := m.ID(t.source)
	if !ok {
		return
	}
	t.Count++
	if m.Seq == t.Last {
		t.lastID = m.MsgID()
	}

	var aggregate []byte
	if typ, name, ok := m.Aggregate(); ok {
		t.scratch = event.AggregateKey(t.scratch[:0], id.Table, []byte(typ), []byte(name))
		aggregate = t.scratch
	}
	p := m.Position()
	t.stored[t.placeOf(m.encodedID(), aggregate, p)] = m.Seq
	if p.IsZero() {
		return
	}

	if !id.Left {
		t.inserts[insert{event.KeyID(id.Key), p, m.CommittedAt().UnixMicro()}] = m.Seq
	}
	t.Highest = later(t.Highest, p)

	reached := t.highest
	if m.Seq <= t.Stream.unordered {
		reached = t.survivors
	} else {
		t.Newest = later(t.Newest, p)
		if m.Header.Get(event.HeaderMarker) != "" {
			t.markers[id.Table] = later(t.markers[id.Table], p)
		}
	}
	if m.Seq > t.Stream.foreign && aggregate != nil {
		reached[string(aggregate)] = later(reached[string(aggregate)], p)
	}
}

func later(p, q event.Position) event.Position {
	if q.Compare(p) > 0 {
		return q
	}
	return p
}
