// Package audit compares what was committed with what was stored: every row of an outbox with every message of its stream,
// without deduplication. It shares no code with the bridge, except for how ids and aggregates are written.
package audit

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

// Message is the part of a stored message that is compared.
type Message struct {
	Sequence uint64 // its stream sequence
	Subject  string
	ID       string // Nats-Msg-Id, or empty

	// The aggregate from the headers, decoded.
	AggregateType, AggregateID string
	Position                   string // Tidegate-Position
	// Late is Tidegate-Late: why the message is not in its place. Empty if it should be.
	Late string
	// Marked is set if the message has a header that only the bridge writes: Tidegate-*.
	Marked bool
}

// of reports whether a message belongs to a source, or claims to. Without an id that names a source, a Tidegate-* header is enough.
func (m *Message) of(source string) bool {
	if id, ok := event.ParseMsgID(m.ID); ok {
		return id.Source == source
	}
	return m.Marked
}

// Ledger holds the committed rows, and which of them are stored. Call Commit for every row first, then Store for every message in
// the order of the stream. A million rows of 100,000 aggregates need about 150 MB. The zero value is an empty ledger.
type Ledger struct {
	// Source is set if others publish to the stream too. Messages that are not of this source are then counted as Foreign, and
	// not compared. If it is empty, every message in the stream must be of a committed row.
	Source string

	entries    []entry
	byID       map[string]uint32 // index of entries
	aggregates map[string]uint32 // index of newest
	newest     []uint32          // by aggregate: one more than the highest index of a stored entry
	report     Report
}

// entry is one committed row. Entries of one aggregate are in commit order.
type entry struct {
	id        string
	sequence  uint64 // of its first message; 0 if there is none
	aggregate uint32
	left      bool // a message to its feature's previous place is stored
	excused   bool // it rightly has no message
}

// Commit records a committed row: its message id, and the key of its aggregate from event.AggregateKey. The rows of an aggregate
// must be recorded in commit order. Two rows with one id are an error, because consumers could not distinguish them.
func (l *Ledger) Commit(id, aggregate string) error {
	if l.byID == nil {
		l.byID, l.aggregates = map[string]uint32{}, map[string]uint32{}
	}
	if _, twice := l.byID[id]; twice {
		return fmt.Errorf("commit %s: two rows have this id", id)
	}
	number, known := l.aggregates[aggregate]
	if !known {
		number = uint32(len(l.newest))
		l.aggregates[aggregate] = number
		l.newest = append(l.newest, 0)
	}
	l.byID[id] = uint32(len(l.entries))
	l.entries = append(l.entries, entry{id: id, aggregate: number})
	l.report.Committed++
	return nil
}

// Store compares the next message of the stream.
// Only the first message of a row is checked for its aggregate and its order. A late one is exempt from the order, except lateInitial and
// lateParked.
func (l *Ledger) Store(m Message) {
	l.report.Stored++
	if l.Source != "" && !m.of(l.Source) {
		l.report.Foreign++
		return
	}
	if m.Late != "" {
		l.report.Late++
	}

	index, committed := l.byID[m.ID]
	if !committed && l.storeLeft(m) {
		return
	}
	if !committed {
		l.report.Extra++
		l.report.example("extra", "%q at %d on %q has no committed row", m.ID, m.Sequence, m.Subject)
		return
	}

	row := &l.entries[index]
	if row.sequence != 0 {
		l.report.Duplicate++
		l.report.example("duplicate", "%s at %d, first at %d", m.ID, m.Sequence, row.sequence)
		return
	}
	row.sequence = m.Sequence
	l.checkAggregate(row, m)
	if m.Late == "" || m.Late == lateInitial || m.Late == lateParked {
		l.checkOrder(index, m)
	}
}

// storeLeft compares a message to the previous place of a row's feature, and reports whether m is one. A row has at most one,
// which is stored before the row's own message and those of later rows. If it is marked late, it need only precede the row's own message.
func (l *Ledger) storeLeft(m Message) bool {
	id, ok := strings.CutSuffix(m.ID, event.LeftMark)
	index, committed := l.byID[id]
	if !ok || !committed {
		return false
	}
	l.report.Left++
	row := &l.entries[index]
	switch newest := l.newest[row.aggregate]; {
	case row.left:
		l.report.Duplicate++
		l.report.example("duplicate", "%s at %d", m.ID, m.Sequence)
	case row.sequence != 0 || newest > index && m.Late == "":
		l.report.OutOfOrder++
		l.report.example("out of order", "%s at %d, after the later %s", m.ID, m.Sequence, l.entries[max(newest, index+1)-1].id)
	}
	row.left = true
	l.checkAggregate(row, m)
	return true
}

const (
	// lateInitial marks rows that are older than the slot. They are late, but in order and before all others.
	lateInitial = "initial"
	// lateParked marks rows that were parked or waited behind a parked row. They are late, but in the order of their aggregate.
	lateParked = "parked"
)

// checkOrder checks that no later row of the aggregate was stored before the row's first message.
// If none was, the row becomes the aggregate's newest.
func (l *Ledger) checkOrder(index uint32, m Message) {
	newest := &l.newest[l.entries[index].aggregate]
	if index+1 > *newest {
		*newest = index + 1
		return
	}
	after := l.entries[*newest-1]
	l.report.OutOfOrder++
	l.report.example("out of order", "%s at %d, after the later %s at %d", m.ID, m.Sequence, after.id, after.sequence)
}

func (l *Ledger) checkAggregate(row *entry, m Message) {
	id, _ := event.ParseMsgID(m.ID)
	key := event.AggregateKey(nil, id.Table, []byte(m.AggregateType), []byte(m.AggregateID))
	if number, known := l.aggregates[string(key)]; !known || number != row.aggregate {
		l.report.Misplaced++
		l.report.example("misplaced", "%s at %d names the aggregate %q %q", m.ID, m.Sequence, m.AggregateType, m.AggregateID)
	}
}

// Excuse keeps a row that rightly has no message from counting as missing. It reports whether that changes the count, and so belongs
// after the last Store.
func (l *Ledger) Excuse(id string) bool {
	index, committed := l.byID[id]
	if !committed || l.entries[index].sequence != 0 || l.entries[index].excused {
		return false
	}
	l.entries[index].excused = true
	return true
}

// Behind returns the ids of the later rows of a row's aggregate.
func (l *Ledger) Behind(id string) (ids []string) {
	index, committed := l.byID[id]
	if !committed {
		return nil
	}
	for _, row := range l.entries[index+1:] {
		if row.aggregate == l.entries[index].aggregate {
			ids = append(ids, row.id)
		}
	}
	return ids
}

// Report returns the result for all rows and messages so far.
func (l *Ledger) Report() Report {
	report := l.report
	report.Examples = append([]string(nil), report.Examples...)
	for _, row := range l.entries {
		if row.sequence == 0 && !row.excused {
			report.Missing++
			report.example("missing", "%s", row.id)
		}
	}
	return report
}
