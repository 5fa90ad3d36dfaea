package evidence

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Numbering counts how an integer column changes from one write of an aggregate to the next, which is a step. A write is the rows that may
// come from one transaction. Its events may share a version, so they are not compared with each other.
//
// For an aggregate with three writes:
//
//	[1 2] [3] [4 5]    2 rises: a version
//	[0 1] [0 1] [0]    2 falls: the number begins anew in each transaction
//	[1 1] [1] [1]      2 stays: a constant, such as the version of the payload's schema
type Numbering struct {
	Rises, Stays, Falls int
	// Aggregates is how many have several writes in the sample.
	Aggregates int
}

// Steps returns how many changes from one write to the next were judged.
func (n Numbering) Steps() int { return n.Rises + n.Stays + n.Falls }

// Doubt returns why the column cannot number the events of an aggregate, or "".
func (n Numbering) Doubt() string {
	steps := n.Steps()

	// A real version falls too, when an aggregate is deleted and created again. So beside rises, falls count only if they are no exception.
	// With 6 aggregates and 40 rises, 5 falls pass and 6 do not.
	overQuarterOfChanges := 4*n.Falls > n.Rises+n.Falls
	oncePerAggregate := n.Falls >= n.Aggregates
	fallsOften := n.Falls >= 2 && (overQuarterOfChanges || oncePerAggregate)

	switch {
	case fallsOften, n.Falls > 0 && n.Rises == 0:
		return fmt.Sprintf("it falls in %d of %s within an aggregate", n.Falls, units.Count(steps, "sampled step", "sampled steps"))
	case n.Stays >= 3 && n.Rises == 0:
		return fmt.Sprintf("it rises in none of %d sampled steps within an aggregate", steps)
	}
	return ""
}

// Aggregate names the columns that tell a row's aggregate and its time. Only ID is required.
type Aggregate struct {
	Type, ID, Created string
	// Within holds further columns of the id, such as a tenant.
	Within []string
}

// sampledRow holds the value of the checked column, and what shows when its row was written.
type sampledRow struct {
	number int64
	// counter is 0 if the table has none.
	counter int64
	// time is in microseconds, and 0 if the table has none.
	time int64
	// writer is equal in rows of one transaction. An update changes it, unless it comes from a column.
	writer string
}

// maxTimeLag is how far, in microseconds, the time of a row is assumed to lie at most before that of a row that was written earlier.
// now() is when a transaction began, and it may then have waited for the aggregate's lock.
const maxTimeLag = 60e6

// Numbering samples an integer column.
func (t *Table) Numbering(ctx context.Context, column string, a Aggregate) (Numbering, error) {
	values := []string{
		"ROW(" + outboxsql.List(append([]string{a.Type, a.ID}, a.Within...), outboxsql.Column) + ")::text AS aggregate",
		outboxsql.Column(column) + " AS number",
		outboxsql.Column(t.counter) + "::bigint AS counter",
		t.microseconds(a.Created) + " AS time",
		t.writer() + "::text AS writer",
		outboxsql.Column(a.ID) + " IS NOT NULL AS named",
	}
	// Ranks are sent instead of text, which may be long, or not convertible to UTF-8.
	sql := `SELECT dense_rank() OVER (ORDER BY aggregate COLLATE "C"), number, counter, time, dense_rank() OVER (ORDER BY writer COLLATE "C") FROM ` +
		t.sample(strings.Join(values, ", "), sampleRows) + " WHERE named AND number IS NOT NULL"

	aggregates := map[int64][]sampledRow{}
	err := t.read(ctx, sql, func(row decoder.Tuple) {
		key := number(row[0])
		aggregates[key] = append(aggregates[key], sampledRow{number(row[1]), number(row[2]), number(row[3]), string(row[4].Data)})
	})

	var n Numbering
	for _, rows := range aggregates {
		n.add(rows)
	}
	return n, err
}

// microseconds returns a time as a number, or NULL. An integer column has milliseconds.
func (t *Table) microseconds(column string) string {
	value := outboxsql.Column(column)
	switch t.typeOf(column) {
	case pgtype.TimestampOID, pgtype.TimestamptzOID:
		return "CASE WHEN isfinite(" + value + ") THEN (extract(epoch FROM " + value + ") * 1e6)::bigint END"
	case pgtype.Int8OID:
		return "CASE WHEN " + value + " BETWEEN 0 AND 1e15 THEN " + value + " * 1000 END"
	}
	return "NULL::bigint"
}

// writer returns an SQL expression for the transaction that wrote a row. It prefers a column to xmin, which changes when a relay marks the row.
func (t *Table) writer() string {
	for _, c := range t.columns {
		if name := strings.ToLower(strings.ReplaceAll(c.Name, "_", "")); name == "transactionid" || name == "txid" {
			return outboxsql.Column(c.Name)
		}
	}
	return "t.xmin"
}

// number returns an integer, or 0 for NULL.
func number(v decoder.Value) int64 {
	n, _ := strconv.ParseInt(string(v.Data), 10, 64)
	return n
}

// add counts the steps of one aggregate.
func (n *Numbering) add(rows []sampledRow) {
	before := *n
	writes := writesOf(rows)

	used := map[int64]bool{}
	for i, write := range writes {
		if write[0].counter == 0 && repeatsStep(write) { // with a counter, the fall would have ended the write
			n.Falls++
		}
		if i > 0 {
			n.addStep(writes[i-1], write, used)
		}
		for _, r := range write {
			used[r.number] = true
		}
	}

	if *n != before {
		n.Aggregates++
	}
}

// addStep compares two writes. used holds the numbers of all writes before the later one.
func (n *Numbering) addStep(earlier, later []sampledRow, used map[int64]bool) {
	from := earlier[len(earlier)-1]
	first, last := later[0], later[len(later)-1]

	// Without a counter, rows are sorted by time, so version 5 can come before version 4. A number that was used before cannot be explained so.
	mayBeMisordered := first.counter == 0 && first.time-from.time < maxTimeLag && !used[first.number]

	switch {
	case first.number < from.number && mayBeMisordered: // it shows nothing, and is not counted
	case first.number < from.number:
		n.Falls++
	case last.number > from.number:
		n.Rises++
	default:
		n.Stays++
	}
}

// writesOf sorts the rows of an aggregate, and groups those that may have been written together. No number falls within a group.
func writesOf(rows []sampledRow) (writes [][]sampledRow) {
	slices.SortFunc(rows, func(a, b sampledRow) int {
		return cmp.Or(cmp.Compare(a.counter, b.counter), cmp.Compare(a.time, b.time), cmp.Compare(a.number, b.number))
	})

	begin := 0
	for i := 1; i <= len(rows); i++ {
		if i == len(rows) || !mayBeOneWrite(rows[i-1], rows[i]) {
			writes = append(writes, rows[begin:i])
			begin = i
		}
	}
	return writes
}

// mayBeOneWrite reports whether row b may come from the transaction of row a, which is sorted just before it.
//
// Rows of one transaction have the same now(). The writer is a weaker sign, because an update changes xmin, so it is used only if the rows have
// a counter and no time. With neither, their order is unknown: they all form one write, in which only repeatsStep can find a fall.
func mayBeOneWrite(a, b sampledRow) bool {
	hasOnlyCounter := a.counter != 0 && a.time == 0
	if hasOnlyCounter && a.writer != b.writer {
		return false
	}
	return a.time == b.time && a.number <= b.number
}

// repeatsStep reports whether two transactions have both counted through the same two numbers. rows are sorted by number.
//
// It finds a fall among rows whose order is unknown, as when their times are rounded to the same second. If transactions A and B have both
// written 0 and 1, the number fell from 1 to 0, whichever came first. One shared number is not enough, because a version may stay the same.
func repeatsStep(rows []sampledRow) bool {
	last := map[string]int64{}
	counted := map[[2]int64]bool{}
	for _, r := range rows {
		previous, seen := last[r.writer]
		last[r.writer] = r.number
		if !seen || previous == r.number {
			continue
		}

		step := [2]int64{previous, r.number}
		if counted[step] {
			return true
		}
		counted[step] = true
	}
	return false
}
