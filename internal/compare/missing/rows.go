package missing

import (
	"context"
	"hash/maphash"
	"strconv"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// readTables reads the ids of the rows. Those that are not selected are needed too if they have a message, which is not extra.
// If checkUnread finds messages whose rows may not have been fetched, all tables are read again. That ends, because each repeat marks a side as
// checked, or uses up one of its conditions.
func (r *run) readTables(ctx context.Context) error {
	for i := range r.found.sides {
		r.chooseUnread(i)
	}
	for {
		if err := r.readTablesOnce(ctx); err != nil {
			return err
		}
		again, err := r.checkUnread()
		if err != nil || !again {
			return err
		}
		discard(r.rows)
		if r.rows, err = newSpool(r.Dir, r.Memory.seed, buckets); err != nil {
			return err
		}
	}
}

func (r *run) readTablesOnce(ctx context.Context) error {
	for i, s := range r.found.sides {
		err := r.readTable(ctx, i, s)
		if err == nil {
			err = outboxsql.RequireCurrent(ctx, r.Tx, s.sql.Name)
		}
		if err != nil {
			return &TableError{s.Table.Name, err}
		}
	}
	return nil
}

// readTable counts the rows of the i-th side, and writes a record of each to the temporary files.
// It begins the side's Counts anew, because readTables may repeat it. Unread rows, and rows without an id, get no record.
func (r *run) readTable(ctx context.Context, i int, s *side) error {
	doing := "reading table " + s.Table.Name
	r.showProgress(doing, 0, 0) // a large table is sorted before its first row arrives
	if err := r.countUnread(ctx, s); err != nil {
		return err
	}
	counts := &r.found.Tables[i]
	*counts = Counts{Table: s.Table.Name, Stream: s.Stream.Name}
	counts.Add(&s.unread.counts)

	var rowNumber int64
	var ev event.Event
	return s.sql.Rows(ctx, r.Tx, s.rowsQuery(), nil, identityColumns, func(row decoder.Tuple, _ outboxsql.Omitted) error {
		rowNumber++
		r.showProgress(doing, rowNumber, 0)

		state := rowState(row[stateColumn].Data)
		inside := s.identify(&ev, row[identityColumns:]) && outboxsql.IsTrue(row[inWindowColumn])
		if ev.ID == nil { // no message can have its id, so only a parked row can be it
			if inside && state.isExpected() {
				counts.WithoutID++
			}
			return nil
		}

		p := r.newPair(i, rowNumber, row, &ev)
		p.outside = !inside
		p.doubt = r.doubtOf(state, inside)
		if inside {
			r.countRow(counts, state, ev.Key)
		}
		if inside && state.isExpected() {
			p.ordinal = counts.Rows
		}

		numbers := p.numbers()
		return r.rows.add(r.rowKey(i, undated(string(ev.Key))), ev.Key, numbers[:]...)
	})
}

// newPair returns what the columns of rowsQuery say about a row of the i-th side.
func (r *run) newPair(i int, rowNumber int64, row decoder.Tuple, ev *event.Event) pair {
	s := r.found.sides[i]
	xmin, _ := strconv.ParseUint(string(row[xminColumn].Data), 10, 32)
	p := pair{
		side:        i,
		rowNumber:   rowNumber,
		aggregateID: hashID(ev.AggregateID),
		at:          outboxsql.AddressOf(row[tableColumn], row[ctidColumn]),
		origin:      origin(row[originColumn].Data[0] - '0'),
		age:         uint64(uint32(r.snapshot.nextXID - xmin)), // see outboxsql.RowXID
		marked:      s.sql.Marks || outboxsql.IsTrue(row[markedColumn]),
	}

	if !s.ordered {
		p.rowNumber = 1 // no column shows which row of an aggregate is the newest
	}
	if s.keepsOnlyNewest() {
		r.key = event.AggregateKey(r.key[:0], s.Table.Name, ev.AggregateType, ev.AggregateID)
		p.aggregate = maphash.Bytes(r.rows.seed, r.key)
	}
	return p
}

// doubtOf returns the doubt of a row in or outside the window. A gap concerns rows outside it too.
func (r *run) doubtOf(state rowState, inside bool) doubt {
	switch {
	case state == stateDoubtful:
		return inGap
	case !inside:
		return noDoubt
	case state == stateNearEdge:
		return nearEdge
	case state == stateOther && !r.Window.Bounded(): // only the beginning of the stream leaves it out
		return tooOld
	}
	return noDoubt
}

// countRow counts a row of the window by its state.
func (r *run) countRow(counts *Counts, state rowState, key []byte) {
	waits := state == statePending || state == stateNotDue
	if waits && r.Parked != nil && r.Parked(counts.Table, string(key)) {
		counts.Parked++
		return
	}

	switch state {
	case stateExpected, stateNearEdge:
		counts.Rows++
	case statePending:
		counts.Unpublished++
	case stateNotDue:
		counts.NotDue++
	case stateExcluded:
		counts.Excluded++
	case stateTakenOver:
		counts.DoneBefore++
	case stateDoubtful, stateOther: // countUnselected counts them, once it is known whether they have a message
	}
}
