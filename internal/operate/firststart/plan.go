// Package firststart counts what the first start does with the rows that are in an outbox. init shows that, and doctor repeats it until
// the start.
package firststart

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// Plan is what the first start does with a table as it is.
type Plan struct {
	Publish int64 `json:"publish"`
	NotDue  int64 `json:"not_due"`
	Done    int64 `json:"done"`
	// Others are the rows that are neither pending nor done, by the value of the mark.
	Others []Count `json:"others"`
	// LeftOut are the rows that outboxes[].only does not select.
	LeftOut int64 `json:"left_out"`
	// Skipped are the pending rows that slot.snapshot: skip leaves out.
	Skipped int64 `json:"skipped"`
	// Disagree holds, for each other column that looks like a mark, the rows to be published in which it is set.
	Disagree []Count `json:"disagree"`
	// Untimed are the rows that count as done, although published.at is not set.
	Untimed int64 `json:"untimed"`
	// Early holds, for each column that may delay a row and is not outboxes[].due, the rows to be published whose time has not come.
	Early []Count `json:"early"`
	// Unused are the columns that neither become a part of the message nor decide anything.
	Unused []string `json:"unused_columns"`
	// Writes is what polling does to a published row; "" with a slot.
	Writes string `json:"writes,omitempty"`
	// Sample is the percentage of the table's pages that was read, if the counts are estimates; else 0.
	Sample float64 `json:"sample_percent,omitempty"`

	mark, at string
	only     []string
	exact    bool // Publish and NotDue were counted, although there is a Sample
}

// Count is a number of rows that have a column, or one of its values.
type Count struct {
	Column string `json:"column"`
	Value  string `json:"value,omitempty"`
	Rows   int64  `json:"rows"`
}

const (
	// wholeBytes is the size up to which a table is read whole. Of a larger one, about this much is read.
	wholeBytes = 32 << 20
	// statementTimeout bounds each statement.
	statementTimeout = 2 * time.Second
	// mostValues is the number of values of the mark that are listed.
	mostValues = 8
)

// Read counts the rows of a table. skips is set if the first start publishes no existing row.
func Read(ctx context.Context, conn *pgx.Conn, t *outboxsql.Table, skips bool) (*Plan, error) {
	own := *t
	own.Marks = t.Marks && t.Has(t.MarkColumn()) // the rows can be counted before the column is added
	t = &own

	p := &Plan{Others: []Count{}, Unused: unused(t), Writes: writes(t), mark: t.MarkColumn(), at: t.Published.At}
	p.only = slices.Sorted(maps.Keys(t.Only))
	err := reading(ctx, conn, func(tx pgx.Tx) error { return p.count(ctx, tx, t) })
	if err == nil && p.Sample > 0 {
		err = p.countPending(ctx, conn, t)
	}
	if err != nil {
		return nil, fmt.Errorf("count the rows of %s: %w", t.Name, err)
	}

	if skips {
		p.Skipped, p.Publish, p.Disagree, p.Early = p.Publish, 0, []Count{}, []Count{}
	}
	return p, nil
}

// reading runs statements in a read-only transaction, each within statementTimeout.
func reading(ctx context.Context, conn *pgx.Conn, read func(pgx.Tx) error) error {
	return outboxsql.Reading(ctx, conn, pgsession.Within(ctx, statementTimeout, read))
}

// sample is the part of a table that is counted.
type sample struct {
	from  string  // the FROM clause; every query with it reads the same pages
	scale float64 // 1 for the whole table, 10 for a tenth of it
}

// estimate returns the number of rows in the table for n rows in the sample.
func (s sample) estimate(n int64) int64 { return int64(math.Round(float64(n) * s.scale)) }

// count fills in the plan's numbers, from a sample if the table is large.
func (p *Plan) count(ctx context.Context, tx pgx.Tx, t *outboxsql.Table) error {
	const size = `SELECT coalesce((SELECT sum(pg_relation_size(relid)) FROM pg_partition_tree($1::text::regclass)), pg_relation_size($1::text::regclass))::float8`
	var bytes float64
	if err := tx.QueryRow(ctx, size, t.Quoted()).Scan(&bytes); err != nil {
		return err
	}

	s := sample{from: t.From(), scale: 1}
	if bytes > wholeBytes {
		s.scale = bytes / wholeBytes
		p.Sample = 100 / s.scale
		s.from += " TABLESAMPLE SYSTEM (" + strconv.FormatFloat(p.Sample, 'f', -1, 64) + ") REPEATABLE (0)"
	}

	if err := p.countStates(ctx, tx, t, s); err != nil {
		return err
	}
	if p.mark == "" {
		return nil
	}
	return p.countOthers(ctx, tx, t, s)
}

// knownDone returns the condition for rows that the mark shows as published.
func knownDone(t *outboxsql.Table) string {
	if t.Published.Pending != nil && t.Published.Done == "" { // the other values may as well mean failed
		return "false"
	}
	return t.Done()
}

// countStates counts, in one query, the rows in each state and those whose other columns contradict it.
func (p *Plan) countStates(ctx context.Context, tx pgx.Tx, t *outboxsql.Table, s sample) error {
	var aggregates []string
	var counts []*int64
	countInto := func(n *int64, condition string) {
		aggregates = append(aggregates, "count(*) FILTER (WHERE "+condition+")")
		counts = append(counts, n)
	}

	publish := outboxsql.And(t.Unpublished(), t.Times().IsDue())
	countInto(&p.Publish, publish)
	countInto(&p.NotDue, outboxsql.And(t.Unpublished(), "NOT "+t.Times().IsDue()))
	countInto(&p.Done, knownDone(t))
	countInto(&p.LeftOut, "("+t.Ours()+") IS NOT TRUE")
	if p.at != "" {
		countInto(&p.Untimed, outboxsql.And(knownDone(t), outboxsql.Column(p.at)+" IS NULL"))
	}

	marks, delays := otherMarksAndDelays(t)
	p.Disagree, p.Early = make([]Count, len(marks)), make([]Count, len(delays))
	for i, c := range marks {
		set := " IS NOT NULL"
		if c.TypeOID == pgtype.BoolOID {
			set = " IS TRUE"
		}
		p.Disagree[i].Column = c.Name
		countInto(&p.Disagree[i].Rows, outboxsql.And(publish, outboxsql.Column(c.Name)+set))
	}
	for i, c := range delays {
		p.Early[i].Column = c.Name
		countInto(&p.Early[i].Rows, outboxsql.And(publish, notYetDue(t, c)))
	}

	targets := make([]any, len(counts))
	for i, n := range counts {
		targets[i] = n
	}
	if err := tx.QueryRow(ctx, "SELECT "+strings.Join(aggregates, ", ")+s.from, pgx.QueryExecModeExec).Scan(targets...); err != nil {
		return err
	}

	for _, n := range counts {
		*n = s.estimate(*n)
	}
	isZero := func(c Count) bool { return c.Rows == 0 }
	p.Disagree, p.Early = slices.DeleteFunc(p.Disagree, isZero), slices.DeleteFunc(p.Early, isZero)
	return nil
}

// countOthers sets Others, the most frequent value first. If several values follow the first mostValues, they share one entry.
func (p *Plan) countOthers(ctx context.Context, tx pgx.Tx, t *outboxsql.Table, s sample) error {
	sql := "SELECT coalesce(left(" + outboxsql.Column(p.mark) + "::text, 100), 'NULL'), count(*)" + s.from + " WHERE " +
		outboxsql.And(t.Ours(), "("+t.Unpublished()+" OR "+knownDone(t)+") IS NOT TRUE") + " GROUP BY 1 ORDER BY 2 DESC, 1"
	other := Count{Column: p.mark}
	return charset.ForEachRow(ctx, tx.Conn(), sql, nil, []any{&other.Value, &other.Rows}, func() error {
		other.Value = string(stray.Replace([]byte(other.Value)))
		other.Rows = s.estimate(other.Rows)
		if len(p.Others) <= mostValues {
			p.Others = append(p.Others, other)
		} else {
			p.Others[mostValues].Value = "another value"
			p.Others[mostValues].Rows += other.Rows
		}
		return nil
	})
}

// countPending replaces the estimates of pending rows, if they can be counted in time. A sample easily misses them: they are few, and lie
// together.
func (p *Plan) countPending(ctx context.Context, conn *pgx.Conn, t *outboxsql.Table) error {
	err := reading(ctx, conn, func(tx pgx.Tx) error {
		sql := "SELECT count(*) FILTER (WHERE " + t.Times().IsDue() + "), count(*) FILTER (WHERE NOT " + t.Times().IsDue() + ")" + t.From() + " WHERE " + t.Unpublished()
		return tx.QueryRow(ctx, sql, pgx.QueryExecModeExec).Scan(&p.Publish, &p.NotDue)
	})
	if pgerr.Is(err, pgerr.QueryCanceled) {
		return nil
	}
	p.exact = err == nil
	return err
}

// otherMarksAndDelays returns the columns that could also show a row as published, and those that could delay it.
func otherMarksAndDelays(t *outboxsql.Table) (marks, delays []event.Column) {
	for _, c := range t.Binding.Columns() {
		isTime := c.TypeOID == pgtype.TimestampOID || c.TypeOID == pgtype.TimestamptzOID
		isTimeOrFlag := isTime || c.TypeOID == pgtype.BoolOID
		switch {
		case c.Name == t.MarkColumn() || c.Name == t.Due || c.Name == t.CreatedName(): // its purpose is known
		case isTimeOrFlag && (c.Name == t.Published.At || detect.IsMark(c.Name)):
			marks = append(marks, c)
		case isTime && detect.MayDelay(c.Name):
			delays = append(delays, c)
		}
	}
	return marks, delays
}

// Delays returns the columns that are named like the time at which a row is due, and that the configuration does not use as that.
func Delays(t *outboxsql.Table) (names []string) {
	_, delays := otherMarksAndDelays(t)
	for _, c := range delays {
		if detect.IsDelay(c.Name) {
			names = append(names, c.Name)
		}
	}
	return names
}

// notYetDue returns the condition that a column's time has not come.
func notYetDue(t *outboxsql.Table, c event.Column) string {
	if !detect.IsDelay(c.Name) {
		return detect.IsFarAhead(c)
	}
	delayed := *t
	delayed.Due = c.Name
	return "NOT " + delayed.Times().IsDue()
}

func unused(t *outboxsql.Table) []string {
	used := append(t.Binding.Mapped(), t.MarkColumn(), t.Published.At, t.Due)
	order, _ := t.Order() // the best guess is used too
	names := []string{}
	for _, c := range t.Binding.Columns() {
		if !slices.Contains(used, c.Name) && !slices.Contains(order.Columns, c.Name) {
			names = append(names, c.Name)
		}
	}
	return names
}

func writes(t *outboxsql.Table) string {
	switch {
	case t.Deletes:
		return "DELETES the row"
	case !t.Marks:
		return ""
	}
	text := "sets " + t.MarkColumn()
	if t.Published.Done != "" {
		text += " to " + t.Published.Done
	}
	if t.Published.At != "" {
		text += ", and " + t.Published.At + " to the time"
	}
	return text
}
