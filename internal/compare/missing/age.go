package missing

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Three things hint at the age of a row, and each can mislead:
//
//   - Its order values. An application may assign them, and the catalog shows only how a column is filled today.
//   - Its time. That may be the start of a long transaction, or come from another time zone.
//   - Its transaction id. An update makes an old row look new.
//
// So a row counts as newer than the table's first message only if two of them agree. An expired row can still be taken for a lost one
// if it was updated, and its time or its order values mislead too.

// zoneStep is the unit of the offsets between time zones.
const zoneStep = 15 * time.Minute

// grows reports whether the catalog says that new rows come last in the table's order.
func (s *side) grows() bool { return s.ordered && s.t.GrowthOf(s.order.Columns[0]).Grows() }

// counter returns a column that grows, or "". With a due column, rows are not published in the order of their inserts.
func (s *side) counter() string {
	growing := s.t.GrowingColumns()
	switch {
	case s.t.Due != "" || len(growing) == 0:
		return ""
	case s.grows():
		return s.order.Columns[0]
	case s.t.GrowthOf(growing[0]).Filler == outboxsql.BySequence:
		return growing[0]
	}
	return ""
}

// timeSlack returns how far the time of a row may be from that of its message, unless the application has dated it on purpose.
func (s *side) timeSlack() time.Duration {
	if s.t.CreatedWithoutZone() {
		return zoneSlack
	}
	return clockSlack
}

// readAhead sets s.ahead from the rows that are dated in the future, if their time has no zone.
func (s *side) readAhead(ctx context.Context, tx pgx.Tx, now time.Time) error {
	if !s.t.CreatedWithoutZone() {
		return nil
	}
	var newest *time.Time
	future := outboxsql.And(s.t.Ours(), s.t.Created(">", now), s.t.Created("<=", now.Add(zoneSlack)))
	if err := tx.QueryRow(ctx, "SELECT max("+s.t.CreatedAt()+")"+s.t.From()+" WHERE "+future, pgx.QueryExecModeExec).Scan(&newest); err != nil || newest == nil {
		return err
	}
	s.noteAhead(newest.Sub(now))
	return nil
}

// noteAhead takes in that a row was dated later than it existed. A row is seen some time after its insert, so a zone's offset is rounded up.
func (s *side) noteAhead(by time.Duration) {
	if s.t.CreatedWithoutZone() && by > clockSlack && by <= zoneSlack {
		by = max(by, (by-clockSlack).Truncate(zoneStep)+zoneStep)
	}
	s.ahead = max(s.ahead, by)
}

// dated returns the condition that compares a row's time with another. It is false if one of them is not known.
func (s *side) dated(operator string, at time.Time) string {
	if s.t.CreatedName() == "" || at.IsZero() {
		return "false"
	}
	return s.t.Ready(operator, at)
}

// datedAfter returns the time after which a row must be dated to show that it was created after a moment.
func (s *side) datedAfter(moment time.Time) time.Time {
	return latest(moment.Add(s.ahead), s.As.Redated)
}

// start is where a table begins in its stream.
type start struct {
	*side
	// rows holds the rows of the table's first messages, and first the earliest of them that has a place in the order.
	rows  []firstRow
	first firstRow
	// floor is the lowest transaction id of the rows. Some of them may have been updated.
	floor uint64
	// since is the time after which a row is dated if its message cannot have been removed.
	since time.Time
	// now is when the snapshot was taken.
	now time.Time
}

// startAt returns the start that some rows show. complete is a time since which the stream should have every row, or zero.
func (s *side) startAt(rows []firstRow, complete, now time.Time) *start {
	b := &start{side: s, rows: rows, floor: rows[0].xid, now: now}
	b.first = rows[max(0, slices.IndexFunc(rows, func(row firstRow) bool { return row.orderValues != nil }))]
	for i, row := range rows {
		b.floor = min(b.floor, row.xid)
		if by := row.ready.Sub(row.at); i == 0 || by <= s.timeSlack() {
			s.noteAhead(by)
		}
	}
	b.since = s.datedAfter(earliest(complete, rows[0].at))
	return b
}

// newer returns the condition for the rows that were published after the start, if at all. It may be NULL.
func (b *start) newer() string {
	return outboxsql.Or(b.byClock(), b.byOrder(), b.byTransaction(), b.byCounter())
}

func written(operator string, xid uint64) string {
	return fmt.Sprint(outboxsql.RowXID, " ", operator, " ", xid)
}

// all is outboxsql.And, but returns "false" if a term is.
func all(terms ...string) string {
	if slices.Contains(terms, "false") {
		return "false"
	}
	return outboxsql.And(terms...)
}

// byClock is for rows that are dated after the stream began. An older transaction shows that the date is wrong, unless it is before the first message too.
func (b *start) byClock() string {
	return all(b.dated(">", b.since), b.plausible(), outboxsql.Or(written(">=", b.floor), b.dated("<=", b.rows[0].at)))
}

// plausible keeps a date in the future from overruling a counter.
func (b *start) plausible() string {
	if b.first.counter == "" {
		return "true"
	}
	return b.dated("<=", b.now.Add(b.ahead+clockSlack))
}

// byOrder is for rows that follow the first one in the table's order, if neither time nor transaction contradicts that.
func (b *start) byOrder() string {
	if b.first.orderValues == nil {
		return "false"
	}
	follows := all(b.order.Compare(">", b.first.orderValues), written(">=", b.floor), b.notBefore(b.first.ready))
	if b.t.Marks || b.first.copied {
		return follows
	}
	// A slot sends the rows of a transaction in the order of their inserts.
	return all(follows, outboxsql.Or(written(">", b.floor), b.dated(">", b.first.ready), "t.ctid > "+outboxsql.Literal(b.first.ctid)))
}

func (b *start) notBefore(at time.Time) string { return "(" + b.dated("<", at) + ") IS NOT TRUE" }

// byTransaction is for rows that were both written and dated after a row that has a message. It finds those that were created shortly before the
// stream began, or in a time zone that is behind.
func (b *start) byTransaction() string {
	var floor uint64
	var after time.Time
	for _, row := range b.rows {
		if row.copied || row.at.Sub(row.ready).Abs() > b.timeSlack() {
			continue
		}
		if after.IsZero() || row.xid < floor {
			floor = row.xid
		}
		if after.IsZero() || b.t.CreatedWithoutZone() {
			after = earliest(after, row.ready)
		}
	}
	if after.IsZero() {
		return "false"
	}
	rows := all(written(">", floor), b.dated(">", latest(after, b.As.Redated)), b.plausible())
	if b.first.counter == "" {
		return rows
	}
	return all(rows, b.counted(">="))
}

func (b *start) counted(operator string) string {
	return outboxsql.Column(b.counter()) + " " + operator + " " + outboxsql.Literal(b.first.counter)
}

// byCounter is for rows with a higher value in a column that grows. An equal value proves nothing: all rows from before the column may share one. A higher
// one needs a second hint, because the column may not always have grown.
func (b *start) byCounter() string {
	copiedInOtherOrder := b.first.copied && !b.grows()
	if b.first.counter == "" || copiedInOtherOrder {
		return "false"
	}
	hints := []string{written(">", b.floor), b.dated(">", b.since)}
	if b.exact {
		hints = append(hints, b.candidate)
	}
	if b.grows() {
		var oldest time.Time
		for _, row := range b.rows {
			oldest = earliest(oldest, row.ready)
		}
		hints = append(hints, all(written("=", b.floor), b.notBefore(oldest)))
	}
	return all(b.counted(">"), outboxsql.Or(hints...))
}

// isCounted reports whether the counter tells all older rows from newer ones. Rows from before the column have the value 0.
func (b *start) isCounted() bool { return b.first.counter != "" && b.first.counter != "0" }
