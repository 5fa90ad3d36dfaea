package outboxsql

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
)

// Finder is a column by which verification can find new rows.
type Finder struct {
	Column string
	// Indexed means that an index begins with the column. Without one, only a table up to SmallTable may be read.
	Indexed bool
	// Where is set if that index has only the pending rows. It is the index's condition, which a query must repeat.
	Where string
}

// Finders returns the columns by which new rows can be found, the best first: those that grow come before those that are only likely to. Of each
// kind, those with an index of all rows come first, then those with an index of the pending rows, then those without one. Of two that grow and
// are otherwise equal, created_at comes last: a recovery can publish its gap first only if verification has used another column.
func (t *Table) Finders(ctx context.Context, q Querier) ([]Finder, error) {
	indexes, err := t.readLeadingColumns(ctx, q)
	if err != nil {
		return nil, fmt.Errorf("read indexes of %s: %w", t.Name, err)
	}
	var finders []Finder
	for _, name := range append(t.Growing(), t.GrowingColumns()...) {
		if !t.Has(name) || slices.ContainsFunc(finders, func(f Finder) bool { return f.Column == name }) {
			continue
		}
		f := Finder{Column: name}
		for _, index := range indexes {
			if index.Column == name && t.hasPendingRows(ctx, q, index) {
				f.Indexed, f.Where = true, index.Where
				break
			}
		}
		finders = append(finders, f)
	}
	slices.SortStableFunc(finders, func(a, b Finder) int { return t.rank(b) - t.rank(a) })
	return finders, nil
}

// rank returns a number for the order of Finders, in which higher is better. Each weight exceeds what the later criteria can make up for:
//
//	                 full index   partial index   no index
//	grows                10             8            6
//	grows, created_at     9             7            5
//	likely to grow        4             2            0
func (t *Table) rank(f Finder) (rank int) {
	grows := t.GrowthOf(f.Column).Grows()
	if grows {
		rank += 6
	}
	if f.Indexed {
		rank += 4
	}
	if f.Where != "" {
		rank -= 2
	}
	if grows && f.Column == t.CreatedName() {
		rank--
	}
	return rank
}

// leadingColumn is the first column of an index that has no condition, or one on the mark alone.
type leadingColumn struct {
	Column, Where string
	MarkType      string
	// MarkIsNull means that an insert which omits the mark leaves it NULL.
	MarkIsNull bool
	// Excludes means that the condition names values which the mark must not have.
	Excludes bool
}

// readLeadingColumns returns a leadingColumn for each valid B-tree index that has one. Indexes without a condition come first, because Finders
// takes the first that fits.
func (t *Table) readLeadingColumns(ctx context.Context, q Querier) ([]leadingColumn, error) {
	const query = `SELECT a.attname::text, coalesce('(' || pg_get_expr(i.indpred, i.indrelid) || ')', ''),
		coalesce(format_type(mark.atttypid, mark.atttypmod), ''), coalesce(NOT mark.attnotnull AND NOT mark.atthasdef, false),
		coalesce(pg_get_expr(i.indpred, i.indrelid) ~ ' <> | IS DISTINCT FROM ', false)
		FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid JOIN pg_am m ON m.oid = x.relam AND m.amname = 'btree'
		JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
		LEFT JOIN pg_attribute mark ON mark.attrelid = i.indrelid AND mark.attname::text = $2
		WHERE i.indrelid = (` + oidOfName + `) AND i.indisvalid AND (i.indpred IS NULL
			OR (SELECT bool_and(used[1]::int = mark.attnum) FROM regexp_matches(i.indpred::text, ':varattno (-?[0-9]+)', 'g') AS used))
		ORDER BY i.indpred IS NOT NULL, i.indexrelid`
	rows, _ := q.Query(ctx, query, t.Name, t.MarkColumn()) // CollectRows returns its error
	return pgx.CollectRows(rows, pgx.RowToStructByPos[leadingColumn])
}

// hasPendingRows reports whether an index has every new row that is pending. A condition can be written in many ways, so the server
// evaluates it for each pending value. That reads no table. An index whose condition the role cannot evaluate is of no use. false is the safe
// answer, also after an error: with a wrong true, verification would not see some rows.
func (t *Table) hasPendingRows(ctx context.Context, q Querier, index leadingColumn) (has bool) {
	if index.Where == "" {
		return true
	}

	mark := t.Published
	values := mark.Pending
	test := index.Where + " IS TRUE"
	only := mark.isPending(Column(t.MarkColumn()), t.flagged())
	switch {
	case len(values) > 0:
	case t.flagged() && index.MarkIsNull:
		values = []string{"true", "false", event.Null}
	case t.flagged():
		values = []string{"true", "false"}
	case mark.Done == "":
		values = []string{event.Null}
	case index.Excludes:
		// Every value but one is pending, so the condition has to exclude that one.
		values = []string{mark.Done}
		test, only = index.Where+" IS FALSE", "true"
	default:
		return false
	}

	rows := List(values, func(value string) string {
		if value == event.Null {
			return "(NULL::" + index.MarkType + ")"
		}
		return "(" + Literal(value) + "::" + index.MarkType + ")"
	})
	query := "SELECT bool_and(" + test + ") IS TRUE FROM (VALUES " + rows + ") AS t (" + ident(t.MarkColumn()) + ") WHERE " + only

	evaluate := func(q Querier) error { return q.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&has) }
	if tx, inTransaction := q.(pgx.Tx); inTransaction { // a savepoint keeps an error from aborting it
		return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return evaluate(tx) }) == nil && has
	}
	return evaluate(q) == nil && has
}
