package outboxsql

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
)

// Finder is a column by which verification can find new rows.
type Finder struct {
	// Index has only its Column unless Indexed is set.
	Index
	// Indexed means that an index begins with the column. Without one, only a table up to SmallTable may be read.
	Indexed bool
}

// Finders returns the columns by which new rows can be found, the best first: those that grow come before those that are only likely to. Of each
// kind, those with an index of all rows come first, then those with an index of the pending rows, then those without one. Of two that grow and
// are otherwise equal, created_at comes last: a recovery can publish its gap first only if verification has used another column.
func Finders(ctx context.Context, q Querier, t *Table) ([]Finder, error) {
	indexes, err := IndexesOfNewRows(ctx, q, t, t.findingColumns())
	if err != nil {
		return nil, err
	}
	return t.FindersBy(indexes), nil
}

// FindersWith is Finders for a caller that has the table's part of FullIndexesOfAll. Only a table with a mark can use other indexes, and needs q.
func FindersWith(ctx context.Context, q Querier, t *Table, full Indexes) ([]Finder, error) {
	if t.MarkColumn() != "" {
		return Finders(ctx, q, t)
	}
	return t.FindersBy(full), nil
}

func (t *Table) findingColumns() []string { return append(t.Growing(), t.GrowingColumns()...) }

// FindersBy is Finders for a table with these indexes.
func (t *Table) FindersBy(indexes Indexes) (finders []Finder) {
	for _, name := range t.findingColumns() {
		if !t.Has(name) || slices.ContainsFunc(finders, func(f Finder) bool { return f.Column == name }) {
			continue
		}
		index, indexed := indexes.Ordering(name)
		index.Column = name
		finders = append(finders, Finder{index, indexed})
	}
	slices.SortStableFunc(finders, func(a, b Finder) int { return b.rank(t) - a.rank(t) })
	return finders
}

// rank returns a number for the order of Finders, in which higher is better. Each weight exceeds what the later criteria can make up for:
//
//	                 full index   partial index   no index
//	grows                10             8            6
//	grows, created_at     9             7            5
//	likely to grow        4             2            0
func (f Finder) rank(t *Table) (rank int) {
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

// IndexesOfNewRows returns the indexes that begin with one of some columns, and have every new row that is pending.
func IndexesOfNewRows(ctx context.Context, q Querier, t *Table, columns []string) (Indexes, error) {
	all, err := ReadIndexes(ctx, q, t.Name, t.MarkColumn())
	return slices.DeleteFunc(all, func(i Index) bool { return !slices.Contains(columns, i.Column) || !hasPendingRows(ctx, q, t, i) }), err
}

// hasPendingRows reports whether an index has every new row that is pending. A condition can be written in many ways, so the server
// evaluates it for each pending value. That reads no table. An index whose condition the role cannot evaluate is of no use. false is the safe
// answer, also after an error: with a wrong true, verification would not see some rows.
func hasPendingRows(ctx context.Context, q Querier, t *Table, index Index) (has bool) {
	if index.Where == "" {
		return true
	}

	mark := t.Published
	values := mark.Pending
	test := index.Where + " IS TRUE"
	only := mark.isPending(t.types().base(t.MarkColumn()), t.flagged())
	switch {
	case len(values) > 0:
	case t.flagged() && index.markIsNull:
		values = []string{"true", "false", event.Null}
	case t.flagged():
		values = []string{"true", "false"}
	case mark.Done == "":
		values = []string{event.Null}
	case index.excludes:
		// Every value but one is pending, so the condition has to exclude that one.
		values = []string{mark.Done}
		test, only = index.Where+" IS FALSE", "true"
	default:
		return false
	}

	rows := List(values, func(value string) string {
		if value == event.Null {
			return "(NULL::" + index.markType + ")"
		}
		return "(" + Literal(value) + "::" + index.markType + ")"
	})
	query := "SELECT bool_and(" + test + ") IS TRUE FROM (VALUES " + rows + ") AS t (" + ident(t.MarkColumn()) + ") WHERE " + only

	evaluate := func(q Querier) error { return q.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&has) }
	if tx, inTransaction := q.(pgx.Tx); inTransaction { // a savepoint keeps an error from aborting it
		return pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return evaluate(tx) }) == nil && has
	}
	return evaluate(q) == nil && has
}
