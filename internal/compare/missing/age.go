package missing

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/retry"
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
func (t *table) grows() bool { return t.ordered && t.sql.GrowthOf(t.order.Columns[0]).Grows() }

// counter returns a column that grows, or "". With a due column, rows are not published in the order of their inserts.
// So there is none then. Otherwise it is the first order column if that grows, or else the first growing column if a sequence fills it.
func (t *table) counter() string {
	growing := t.sql.GrowingColumns()
	switch {
	case t.sql.Due != "" || len(growing) == 0:
		return ""
	case t.grows():
		return t.order.Columns[0]
	case t.sql.GrowthOf(growing[0]).Filler == outboxsql.BySequence:
		return growing[0]
	}
	return ""
}

// timeSlack returns how far the time of a row may be from that of its message, unless the application has dated it on purpose.
func (t *table) timeSlack() time.Duration {
	if t.sql.Times().CreatedWithoutZone() {
		return zoneSlack
	}
	return clockSlack
}

// readAhead returns how far the table's times are ahead of the clock, as when the application writes them in another time zone than tidegate
// assumes. It is 0 if the times have a zone, or if no row is dated in the future.
func (t *table) readAhead(ctx context.Context, tx pgx.Tx, now time.Time) (time.Duration, error) {
	if !t.sql.Times().CreatedWithoutZone() {
		return 0, nil
	}

	var newest *time.Time
	future := outboxsql.And(t.sql.Ours(), t.sql.Times().Created(">", now), t.sql.Times().Created("<=", now.Add(zoneSlack)))
	err := tx.QueryRow(ctx, "SELECT max("+t.sql.Times().CreatedAt()+")"+t.sql.From()+" WHERE "+future, pgx.QueryExecModeExec).Scan(&newest)
	if err != nil || newest == nil {
		return 0, err
	}
	return max(0, t.roundUpToZone(newest.Sub(now))), nil
}

// roundUpToZone takes how far a row's time is ahead of the clock, and rounds that up to the offset of a time zone, if one can explain it.
// A row is seen some time after its insert, so 1 h 52 min means 2 h.
func (t *table) roundUpToZone(ahead time.Duration) time.Duration {
	if t.sql.Times().CreatedWithoutZone() && ahead > clockSlack && ahead <= zoneSlack {
		return max(ahead, (ahead-clockSlack).Truncate(zoneStep)+zoneStep)
	}
	return ahead
}

// dated returns the condition that compares a row's time with another. It is false if one of them is not known.
func (t *table) dated(operator string, at time.Time) string {
	if !t.isDated() || at.IsZero() {
		return "false"
	}
	return t.sql.Times().Ready(operator, at)
}

// datedAfter returns the time after which a row must be dated to show that it was created after a moment, if dates can be ahead by so much.
func (t *table) datedAfter(moment time.Time, ahead time.Duration) time.Time {
	return retry.Later(moment.Add(ahead), t.As.Redated)
}

// start describes the rows of a table's first messages. Its methods return SQL conditions that compare any row with them.
type start struct {
	*table
	// rows holds the rows of those messages, and first the earliest of them that has a place in the order.
	rows  []firstRow
	first firstRow
	// lowestXID is the lowest transaction id of the rows. Some of them may have been updated.
	lowestXID uint64
	// since is the time after which a row is dated if its message cannot have been removed.
	since time.Time
	// latestDate is the latest time that an existing row can have, unless it is dated in the future on purpose.
	latestDate time.Time
	atRisk     rowsAtRisk
}

// startAt returns the start that the first rows show. completeSince is a time since which the stream should have every row, or zero.
// f.stream.firstRows must not be empty.
func (f *facts) startAt(completeSince time.Time, atRisk rowsAtRisk) *start {
	rows := f.stream.firstRows
	lowestXID := rows[0].xid
	ahead := f.ahead
	for i, row := range rows {
		lowestXID = min(lowestXID, row.xid)
		// The first row counts however far it is ahead. A later one beyond timeSlack is taken to be dated on purpose.
		if rowAhead := row.ready.Sub(row.at); i == 0 || rowAhead <= f.timeSlack() { // a row that is dated after its own message is ahead
			ahead = max(ahead, f.roundUpToZone(rowAhead))
		}
	}

	firstInOrder := slices.IndexFunc(rows, func(row firstRow) bool { return row.orderValues != nil })
	return &start{
		table:      f.table,
		rows:       rows,
		first:      rows[max(0, firstInOrder)],
		lowestXID:  lowestXID,
		since:      f.datedAfter(earliest(completeSince, rows[0].at), ahead),
		latestDate: f.snapshot.at.Add(ahead + clockSlack),
		atRisk:     atRisk,
	}
}

// newer returns the condition for the rows that were published after the start, if at all. It may be NULL. Each of its terms
// pairs one hint at the age with another, and is "false" if the table lacks that hint. A wider term risks a duplicate, a narrower one a loss.
func (s *start) newer() string {
	return outboxsql.Or(s.byClock(), s.byCounter(), s.byOrder(), s.byTransaction())
}

// byClock is for rows that are dated after the stream began. A row that is dated after the table's first message, but was written before that
// message's row, has a wrong date and does not count.
func (s *start) byClock() string {
	dateIsConsistent := outboxsql.Or(written(">=", s.lowestXID), s.dated("<=", s.rows[0].at))
	return all(s.dated(">", s.since), s.notInFuture(), dateIsConsistent)
}

// notInFuture leaves out the rows that are dated in the future, so that byCounter decides about them: an old row that is dated next year must
// not count as new. Without a counter, the date is the best hint, and no row is left out.
func (s *start) notInFuture() string {
	if s.first.counter == "" {
		return "true"
	}
	return s.dated("<=", s.latestDate)
}

// byOrder is for rows that follow the first one in the table's order, if neither time nor transaction contradicts that. If the first row has
// seq 40 and transaction 900, a row with seq 41 counts with transaction 901, but not with 899, nor with an earlier date than the first.
func (s *start) byOrder() string {
	if s.first.orderValues == nil {
		return "false"
	}
	follows := all(s.order.Compare(">", s.first.orderValues), written(">=", s.lowestXID), s.notBefore(s.first.ready))
	if s.sql.Marks || s.first.copied {
		return follows
	}
	// A slot sends the rows of a transaction in the order of their inserts.
	return all(follows, outboxsql.Or(written(">", s.lowestXID), s.dated(">", s.first.ready), "t.ctid > "+outboxsql.Literal(s.first.ctid)))
}

// notBefore returns the condition that a row is not dated before a time. A row without a date meets it.
func (s *start) notBefore(at time.Time) string { return "(" + s.dated("<", at) + ") IS NOT TRUE" }

// byTransaction is for rows that were both written and dated after a row that has a message. It finds those that were created shortly before the
// stream began, or in a time zone that is behind. Among the usable first rows, it compares with the lowest transaction id, and with the time
// of the one that was stored first. If created_at has no zone, it takes their earliest time instead.
func (s *start) byTransaction() string {
	// Only a row that was published at once, and is dated about then, links a transaction id to a time.
	var afterXID uint64
	var afterTime time.Time
	for _, row := range s.rows {
		if row.copied || row.at.Sub(row.ready).Abs() > s.timeSlack() {
			continue
		}
		if afterTime.IsZero() || row.xid < afterXID {
			afterXID = row.xid
		}
		if afterTime.IsZero() || s.sql.Times().CreatedWithoutZone() { // writers may be in different zones
			afterTime = earliest(afterTime, row.ready)
		}
	}
	if afterTime.IsZero() {
		return "false"
	}

	rows := all(written(">", afterXID), s.dated(">", retry.Later(afterTime, s.As.Redated)), s.notInFuture())
	if s.first.counter == "" {
		return rows
	}
	return all(rows, s.compareCounter(">="))
}

// compareCounter compares a row's counter with that of the first row.
func (s *start) compareCounter(operator string) string {
	return outboxsql.Column(s.counter()) + " " + operator + " " + outboxsql.Literal(s.first.counter)
}

// byCounter is for rows with a higher value in a column that grows. An equal value proves nothing: all rows from before the column may share one. A higher
// one needs a second hint, because the column may not always have grown.
func (s *start) byCounter() string {
	copiedInOtherOrder := s.first.copied && !s.grows()
	if s.first.counter == "" || copiedInOtherOrder {
		return "false"
	}

	hints := []string{written(">", s.lowestXID), s.dated(">", s.since)}
	if s.atRisk.byTransaction {
		hints = append(hints, s.atRisk.possible)
	}
	if s.grows() { // one transaction, such as an import or a rewrite, may have written the first row and later ones
		var oldest time.Time
		for _, row := range s.rows {
			oldest = earliest(oldest, row.ready)
		}
		hints = append(hints, all(written("=", s.lowestXID), s.notBefore(oldest)))
	}
	return all(s.compareCounter(">"), outboxsql.Or(hints...))
}

// isCounted reports whether the counter tells all older rows from newer ones. Rows from before the column have the value 0.
func (s *start) isCounted() bool { return s.first.counter != "" && s.first.counter != "0" }
