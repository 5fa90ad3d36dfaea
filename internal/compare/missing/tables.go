package missing

import (
	"context"
	"fmt"
	"hash/maphash"
	"strconv"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// readTables reads the ids of the rows. Those that are not selected are needed too if they have a message, which is not extra.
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
			err = s.t.RequireCurrent(ctx, r.Tx)
		}
		if err != nil {
			return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
		}
	}
	return nil
}

// fetched returns the condition for the rows that are read.
func (r *run) fetched(s *side) string {
	switch {
	case r.onlyGap():
		return s.candidate
	case r.Recent:
		return written(">=", r.Memory.floor)
	}
	return not(s.unreadRows())
}

// orderBy returns the table's order. The server cannot know when few rows are fetched, and would walk a whole index to save sorting them.
// A first key that is the same in all rows keeps it from that.
func (r *run) orderBy(s *side) string {
	if r.Recent || s.unread.rows > 0 {
		return "t.ctid IS NULL, " + s.order.SQL()
	}
	return s.order.SQL()
}

func (r *run) readTable(ctx context.Context, i int, s *side) error {
	doing := "reading table " + s.Table.Name
	r.showProgress(doing, 0, 0) // a large table is sorted before its first row arrives
	if err := r.countUnread(ctx, s); err != nil {
		return err
	}
	counts := &r.found.Tables[i]
	*counts = Counts{Table: s.Table.Name, Stream: s.Stream.Name}
	counts.Add(&s.unread.counts)

	var rowNumber, ordinal int64
	var ev event.Event
	sql := "SELECT " + s.state() + ", " + outboxsql.AddressColumns + ", " + s.origin() + ", t.xmin, " + outboxsql.And(s.terms...) + ", " +
		s.t.KnownDone() + ", " + s.identity() + s.t.From() + " WHERE " + r.fetched(s) + " ORDER BY " + r.orderBy(s)
	return s.t.Rows(ctx, r.Tx, sql, nil, 7, func(row decoder.Tuple, _ outboxsql.Omitted) error {
		rowNumber++
		r.showProgress(doing, rowNumber, 0)
		state := string(row[0].Data)
		at := outboxsql.AddressOf(row[1], row[2])
		inside := s.identify(&ev, row[7:]) && outboxsql.IsTrue(row[5])
		meant := inside && (state == selected || state == early)
		if ev.ID == nil { // no message can have its id, so only a parked row can be it
			if meant {
				counts.WithoutID++
			}
			return nil
		}
		var ownOrdinal int64
		var outside uint64
		doubt := noDoubt
		waits := state == pending || state == notDue
		switch {
		case !inside:
			outside = 1
		case meant:
			ordinal++
			ownOrdinal = ordinal
			counts.Rows++
		case waits && r.Parked != nil && r.Parked(s.Table.Name, string(ev.Key)):
			counts.Parked++
		case state == pending:
			counts.Unpublished++
		case state == notDue:
			counts.NotDue++
		case state == excluded:
			counts.Excluded++
		case state == doneBefore:
			counts.DoneBefore++
		case !r.Window.Bounded(): // only the beginning of the stream leaves it out
			doubt = tooOld
		}
		aggregate := uint64(0)
		if s.limited {
			r.key = event.AggregateKey(r.key[:0], s.Table.Name, ev.AggregateType, ev.AggregateID)
			aggregate = maphash.Bytes(r.rows.seed, r.key)
		}
		if state == doubtful {
			doubt = inGap
		} else if state == early && meant {
			doubt = nearEdge
		}
		number := rowNumber
		if !s.ordered {
			number = 1 // no column shows which row of an aggregate is the newest
		}
		xmin, _ := strconv.ParseUint(string(row[4].Data), 10, 32)
		age := uint64(uint32(r.nextXID - xmin)) // see outboxsql.RowXID
		origin := uint64(row[3].Data[0] - '0')
		var marked uint64
		if s.t.Marks || outboxsql.IsTrue(row[6]) {
			marked = 1
		}
		return r.rows.add(r.rowKey(i, undated(string(ev.Key))), ev.Key,
			uint64(i), uint64(ownOrdinal), uint64(number), aggregate, hashID(ev.AggregateID), at.Table, at.Row, doubt, origin, age, outside, marked)
	})
}

// What a comparison makes of a row. Any other row outside the window has none of these states.
const (
	selected   = "1"
	pending    = "2" // polling or the slot has yet to publish it
	doneBefore = "3"
	excluded   = "4"
	doubtful   = "5" // outside the window, but a gap may concern it
	notDue     = "6"
	early      = "7" // selected, but it may be at the edge
)

// Why it is not known whether a row without a message was published.
const (
	noDoubt uint64 = iota
	inGap
	tooOld
	nearEdge // the row is selected, and mayHaveExpired decides
)

// state returns the expression for the state of a row.
func (s *side) state() string {
	ifSelected := selected
	if s.edge != nil {
		ifSelected = "CASE WHEN " + s.edge.rows + " THEN " + early + " ELSE " + selected + " END"
	}
	sql := "CASE"
	if s.heldFrom > 0 {
		sql += " WHEN " + written(">=", s.heldFrom) + " THEN " + pending
	}
	sql += " WHEN " + s.selects() + " THEN " + ifSelected
	if s.t.Due != "" {
		sql += " WHEN " + outboxsql.And(s.t.Unpublished(), "NOT "+s.t.IsDue()) + " THEN " + notDue
	}
	if s.t.Marks {
		sql += " WHEN " + s.t.Unpublished() + " THEN " + pending
	}
	return sql + " WHEN " + s.before + " THEN " + doneBefore + " WHEN (" + s.published() + ") IS NOT TRUE THEN " + excluded +
		" WHEN " + s.candidate + " THEN " + doubtful + " END"
}
