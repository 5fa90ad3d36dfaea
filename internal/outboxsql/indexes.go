package outboxsql

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

// Index is a valid index that has no condition, or one on the mark alone.
type Index struct {
	// Column is its first one, or "" for an expression.
	Column, Method string
	// NullsFirst means that NULL is below all values, as with DESC NULLS LAST. A query must ask for that order, or the server sorts.
	NullsFirst bool
	// Where is its condition, which a query must repeat, or "".
	Where string

	oid uint32
	// markIsNull means that an insert which omits the mark leaves it NULL.
	markIsNull bool
	markType   string
	// excludes means that the condition names values which the mark must not have.
	excludes bool
}

// Ascending returns what follows the column in ORDER BY, so that the index serves it. The query must leave out NULL.
func (i Index) Ascending() string {
	if i.NullsFirst {
		return " NULLS FIRST"
	}
	return ""
}

// Descending is Ascending for the opposite direction.
func (i Index) Descending() string {
	if i.NullsFirst {
		return " DESC NULLS LAST"
	}
	return " DESC"
}

// Indexes holds the indexes of a table. Those without a condition come first.
type Indexes []Index

// indexColumnsSQL selects the oid, Column, Method and NullsFirst of the row i of pg_index. It needs indexJoinsSQL.
const (
	indexColumnsSQL = `i.indexrelid, coalesce(a.attname::text, ''), m.amname::text,
	(pg_index_column_has_property(i.indexrelid, 1, 'asc') = pg_index_column_has_property(i.indexrelid, 1, 'nulls_first')) IS TRUE`
	indexJoinsSQL = `JOIN pg_class x ON x.oid = i.indexrelid JOIN pg_am m ON m.oid = x.relam
	LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]`
)

// validIndexesOf returns a subquery for the rows of pg_index that are valid indexes of the table with an OID. pg_get_expr and pg_get_indexdef
// lock the table of their index. Without OFFSET, the planner may call them for the indexes of all tables, and any locked one would stop the query.
func validIndexesOf(oid string) string {
	return "(SELECT * FROM pg_index WHERE indrelid = " + oid + " AND indisvalid OFFSET 0)"
}

// indexesSQL reads the indexes of the table with the OID %s, whose mark is $2.
const indexesSQL = `SELECT ` + indexColumnsSQL + `,
	coalesce('(' || pg_get_expr(i.indpred, i.indrelid) || ')', ''),
	coalesce(format_type(mark.atttypid, mark.atttypmod), ''), coalesce(NOT mark.attnotnull AND NOT mark.atthasdef, false),
	coalesce(pg_get_expr(i.indpred, i.indrelid) ~ ' <> | IS DISTINCT FROM ', false)
	FROM pg_index i ` + indexJoinsSQL + `
	LEFT JOIN pg_attribute mark ON mark.attrelid = i.indrelid AND mark.attname::text = $2
	WHERE i.indrelid = (%s) AND i.indisvalid AND (i.indpred IS NULL
		OR (SELECT bool_and(used[1]::int = mark.attnum) FROM regexp_matches(i.indpred::text, ':varattno (-?[0-9]+)', 'g') AS used))`

// ReadIndexes reads the indexes of schema.table, which needs no privilege. Without a mark, it takes no lock either.
func ReadIndexes(ctx context.Context, q Querier, table, mark string) (Indexes, error) {
	return readIndexes(ctx, q, oidOfName, table, mark)
}

// ReadFullIndexes reads the indexes without a condition, of a table or partition whose name is quoted for SQL.
func ReadFullIndexes(ctx context.Context, q Querier, quoted string) (Indexes, error) {
	return readIndexes(ctx, q, "$1::text::regclass", quoted, "")
}

func readIndexes(ctx context.Context, q Querier, oid, name, mark string) (Indexes, error) {
	rows, _ := q.Query(ctx, fmt.Sprintf(indexesSQL, oid), name, mark) // CollectRows returns its error
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (i Index, err error) {
		err = row.Scan(&i.oid, &i.Column, &i.Method, &i.NullsFirst, &i.Where, &i.markType, &i.markIsNull, &i.excludes)
		return i, err
	})
	if err != nil {
		return nil, fmt.Errorf("read indexes of %s: %w", name, err)
	}

	conditions := func(i Index) int { return min(len(i.Where), 1) }
	slices.SortFunc(all, func(a, b Index) int { return cmp.Or(conditions(a)-conditions(b), cmp.Compare(a.oid, b.oid)) })
	return all, nil
}

// Ordering returns an index that has its rows in the order of one of some columns. It prefers an index of all rows, and then an earlier column.
func (all Indexes) Ordering(columns ...string) (_ Index, found bool) {
	for _, partial := range []bool{false, true} {
		for _, column := range columns {
			at := slices.IndexFunc(all, func(i Index) bool { return i.Column == column && i.Method == "btree" && (i.Where != "") == partial })
			if at >= 0 && column != "" {
				return all[at], true
			}
		}
	}
	return Index{}, false
}

// Find reports whether an index finds any row by its value in a column. BRIN finds only ranges of pages.
func (all Indexes) Find(column string) bool {
	return slices.ContainsFunc(all, func(i Index) bool { return i.Column == column && i.Where == "" && i.Method != "brin" })
}
