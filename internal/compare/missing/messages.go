package missing

import (
	"hash/maphash"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The flags of a message.
const (
	redelivered = 1 << iota // deliberately delivered once more
	unseen                  // committed later: the snapshot may not have the row
	beforeTable             // its row may have been deleted because it is old
	reused                  // another event had the same id shortly before
	flaggedLate             // it has the header Tidegate-Late, as those of the initial copy have too
	outOfTurn               // published again, or after it was parked
	republished             // by a repair or a replay, so newer events of its aggregate may precede it
	unchosen                // its own headers put it outside the window
)

// message is a record of Memory.messages.
type message struct {
	storedKey
	side  int
	seq   uint64
	flags uint64
	// made is when its row was committed or, if that is not known, when it was stored.
	made time.Time
}

func (m *message) is(flag uint64) bool { return m.flags&flag != 0 }

// numbers encodes all but the key. messageOf decodes them.
func (m *message) numbers() [messageNumbers]uint64 {
	at := uint64(m.at.UnixMicro())
	delay := at - uint64(m.made.UnixMicro()) // a small number needs less room
	return [...]uint64{uint64(m.side), m.seq, m.flags, m.aggregate, at, delay}
}

func messageOf(n []uint64, key []byte) message {
	return message{
		storedKey: storedKey{key: string(key), aggregate: n[3], at: time.UnixMicro(int64(n[4]))},
		side:      int(n[0]),
		seq:       n[1],
		flags:     n[2],
		made:      time.UnixMicro(int64(n[4] - n[5])),
	}
}

// takeMessage writes a message of the i-th side to the temporary files for the join and for the check of the order.
// It also calls noteIfFirst. The order is not checked for a message that is late, has no position, may be of another history, or is of a table or
// aggregate outside the window.
func (r *run) takeMessage(i int, stored *publish.Message, id *event.MsgID) error {
	s := r.found.sides[i]
	position := stored.Position()
	m := r.describe(i, stored, id)
	afterSnapshot := position.Commit >= r.Upto && m.seq > s.ForeignUpTo
	// A renumbered outbox row has such a position too, but an id of its own.
	neverHadRow := position.IsUnannounced() && stored.Header.Get(event.HeaderID) == position.String()
	if afterSnapshot || neverHadRow {
		m.flags |= unseen
	}

	r.noteIfFirst(&m)
	numbers := m.numbers()
	if err := r.Memory.messages.add(r.rowKey(i, undated(m.key)), []byte(m.key), numbers[:]...); err != nil {
		return err
	}

	aggType, aggID, _ := stored.Aggregate()
	unordered := m.is(flaggedLate) || position.IsZero() || m.seq <= s.ForeignUpTo
	if unordered || !r.Window.concerns(id.Table, aggType, aggID) {
		return nil
	}
	aggregate := event.AggregateKey(r.key[:0], id.Table, []byte(aggType), []byte(aggID))
	return r.Memory.positions.add(aggregate, []byte(m.key), uint64(i), m.seq,
		uint64(position.Timeline), uint64(position.Commit), uint64(position.Index), maphash.Bytes(r.Memory.seed, aggregate))
}

// describe returns what the id and the headers say about a message of the i-th side.
func (r *run) describe(i int, stored *publish.Message, id *event.MsgID) message {
	aggType, aggID, _ := stored.Aggregate()
	m := message{storedKey: storedKey{id.Key, hashID(aggID), stored.At}, side: i, seq: stored.Seq}
	m.made = earliest(stored.CommittedAt(), stored.At)

	late := stored.Header.Get(event.HeaderLate)
	switch late {
	case "":
	case event.LateInitial:
		m.flags = flaggedLate
	case event.LateRepair, event.LateReplay:
		m.flags = flaggedLate | outOfTurn | republished
	default:
		m.flags = flaggedLate | outOfTurn
	}

	if id.Run != "" {
		m.flags |= redelivered
	}
	if id.Reused {
		m.flags |= reused
	}
	if m.made.Before(r.DeletedBefore) || r.mayBeDeleted(late, id.Key) {
		m.flags |= beforeTable
	}
	if !r.Window.concerns(id.Table, aggType, aggID) || !r.Window.spans(m.made) {
		m.flags |= unchosen
	}
	return m
}

// noteIfFirst remembers a message if it is among the first of its table. Messages must come in the stream's order.
func (r *run) noteIfFirst(m *message) {
	known := &r.Memory.sides[m.side]
	if len(known.firsts) < maxFirsts && r.found.sides[m.side].canBeginAt(m) {
		known.firsts = append(known.firsts, firstMessage{m.storedKey, m.is(flaggedLate)})
	}
}

// canBeginAt reports whether a message shows that the stream has the messages of the later rows too. That of an old row which was published
// again does not, because theirs may have expired.
func (f *facts) canBeginAt(m *message) bool {
	if m.at.Before(f.As.Moved) {
		return false
	}

	// After an accepted loss, theirs may have been in the former stream. Only a repair goes on to publish them.
	released := m.is(outOfTurn) && !m.is(republished)
	if !f.Accepted.IsZero() && (released || m.is(redelivered)) {
		return false
	}
	return !f.stream.isTrimmed() || !m.is(outOfTurn)
}

// mayBeDeleted reports whether the row of a message may be old enough to have been deleted, although the message is not. A late message
// is younger than its row by any amount, and its key shows the row's age only if the id is no uuid.
func (r *run) mayBeDeleted(late, key string) bool {
	if r.DeletedBefore.IsZero() {
		return false
	}
	if createdBy(key, r.DeletedBefore) {
		return true
	}
	return late != "" && undated(key) == key
}

// RowID returns the id of a message, and whether that stands for a row of a source. A redelivery does. The second message of a row, for the place
// that a feature has left, does not.
func RowID(m *publish.Message, source string) (event.MsgID, bool) {
	id, ours := m.ID(source)
	return id, ours && !id.Left
}

// RowMessageID is RowID for the rows of one table.
func RowMessageID(m *publish.Message, source, table string) (event.MsgID, bool) {
	id, ofRow := RowID(m, source)
	return id, ofRow && id.Table == table
}
