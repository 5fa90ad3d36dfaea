package maintain

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// order is a column in whose order the old rows of a table come first.
type order struct {
	outboxsql.Index
	typ     string
	indexed bool
	// tooSlow is set for a large table without an index. Every page would read all of it.
	tooSlow bool
}

// orderOf returns the best column that has an index, or else created_at. from is the outbox or a partition, quoted for SQL.
func orderOf(ctx context.Context, q *pgx.Conn, t *outboxsql.Table, from string) (order, error) {
	indexes, err := outboxsql.ReadFullIndexes(ctx, q, from)
	if err != nil {
		return order{}, err
	}
	var o order
	o.Index, o.indexed = indexes.Ordering(t.Growing()...)
	if !o.indexed {
		o.Column = t.CreatedName()
	}

	const query = `SELECT format_type(atttypid, atttypmod), NOT $4::bool AND pg_relation_size(attrelid) > $3
		FROM pg_attribute WHERE attrelid = $1::text::regclass AND attname = $2`
	if err := q.QueryRow(ctx, query, from, o.Column, outboxsql.SmallTable, o.indexed).Scan(&o.typ, &o.tooSlow); err != nil {
		return order{}, fmt.Errorf("read size of %s: %w", from, err)
	}
	return o, nil
}

// createIndex returns the statement after which orderOf finds an index.
func createIndex(t *outboxsql.Table, from string) string {
	return "CREATE INDEX CONCURRENTLY ON " + from + " (" + pgquote.Ident(t.CreatedName()) + ")"
}

// refuseUnindexed returns one error for all tables that lack an index, so that its hint cures them all. It returns nil if there are none.
func refuseUnindexed(outboxes []*outbox) error {
	var names, statements []string
	for _, t := range outboxes {
		for _, name := range t.unindexed {
			names = append(names, name)
			statements = append(statements, createIndex(t.sql, name)+";")
		}
	}
	if len(names) == 0 {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err:  fmt.Errorf("find the oldest rows of %s: no index has them in order; above 16 MiB, the table's owner must create one", strings.Join(names, ", ")),
		Hint: pgquote.Printable(strings.Join(statements, " ")),
	}
}
