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

// readTables reads the ids of all rows. Rows that are not selected are needed too: their messages are not extra.
func (r *run) readTables(ctx context.Context) error {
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

func (r *run) readTable(ctx context.Context, i int, s *side) error {
	counts := &r.found.Tables[i]
	doing := "reading table " + s.Table.Name
	r.showProgress(doing, 0, 0) // a large table is sorted before its first row arrives
	var rowNumber, ordinal int64
	var ev event.Event
	where := ""
	if r.Recent {
		where = fmt.Sprint(" WHERE ", outboxsql.RowXID, " >= ", r.Memory.floor)
	}
	sql := "SELECT " + s.state() + ", " + outboxsql.AddressColumns + ", " + s.origin() + ", t.xmin, " + outboxsql.And(s.terms...) + ", " +
		s.identity() + s.t.From() + where + " ORDER BY " + s.order.SQL()
	return s.t.Rows(ctx, r.Tx, sql, nil, 6, func(row decoder.Tuple, _ outboxsql.Omitted) error {
		rowNumber++
		r.showProgress(doing, rowNumber, 0)
		state := string(row[0].Data)
		at := outboxsql.AddressOf(row[1], row[2])
		inside := s.identify(&ev, row[6:]) && outboxsql.IsTrue(row[5])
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
		return r.rows.add(r.rowKey(i, undated(string(ev.Key))), ev.Key,
			uint64(i), uint64(ownOrdinal), uint64(number), aggregate, hashID(ev.AggregateID), at.Table, at.Row, doubt, origin, age, outside)
	})
}

// What a comparison makes of a row. Any other row outside the window has none of these states.
const (
	selected   = "1"
	pending    = "2" // polling has yet to publish it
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
	sql := "CASE WHEN " + s.selects() + " THEN " + ifSelected
	if s.t.Due != "" {
		sql += " WHEN " + outboxsql.And(s.t.Unpublished(), "NOT "+s.t.IsDue()) + " THEN " + notDue
	}
	if s.t.Marks {
		sql += " WHEN " + s.t.Unpublished() + " THEN " + pending
	}
	return sql + " WHEN " + s.before + " THEN " + doneBefore + " WHEN (" + s.published() + ") IS NOT TRUE THEN " + excluded +
		" WHEN " + s.candidate + " THEN " + doubtful + " END"
}
