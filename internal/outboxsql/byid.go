package outboxsql

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// idType returns the SQL type in which ids are compared. That is text if the role cannot use the id's own type, or its operators.
func idType(ctx context.Context, q Querier, t *Table) (typ string, err error) {
	if err = t.readHiddenTypes(ctx, q); err != nil || t.types().isHidden(t.IDName()) {
		return "text", err
	}
	// With NULL in place of -1, char(n) would become char(1).
	const query = "SELECT CASE WHEN has_schema_privilege(typnamespace, 'USAGE') THEN format_type(oid, -1) ELSE 'text' END FROM pg_type WHERE oid = $1"
	err = q.QueryRow(ctx, query, t.TypeOf(t.IDName())).Scan(&typ)
	return typ, err
}

// IDReader reads rows by their ids, many in one statement.
type IDReader struct {
	tx    pgx.Tx
	table *Table
	sql   string
}

// NewIDReader returns a reader for a transaction that has the settings AsReplicated.
func NewIDReader(ctx context.Context, tx pgx.Tx, s Spec) (*IDReader, error) {
	columns, err := resultColumns(ctx, tx, s)
	if err != nil {
		return nil, err
	}
	t, err := Describe(s, columns)
	if err != nil {
		return nil, err
	}
	typ, err := idType(ctx, tx, t)
	sql := "SELECT wanted.n, " + t.Times().notBefore() + ", " + t.All() + " FROM unnest($1::text[]) WITH ORDINALITY AS wanted (id, n) JOIN " +
		t.Quoted() + " AS t ON " + t.ID() + "::" + typ + " = wanted.id::" + typ + " ORDER BY wanted.n"
	return &IDReader{tx, t, sql}, err
}

// Read calls each with the rows that have one of the ids, in their order, and with the index of the id. A row is valid only during the call,
// and has only Binding, Values, NotBefore and Omitted.
func (r *IDReader) Read(ctx context.Context, ids []string, each func(int, Row)) error {
	return r.table.Rows(ctx, r.tx, r.sql, []any{ids}, 2, func(row decoder.Tuple, omitted Omitted) error {
		n, err := strconv.Atoi(string(row[0].Data))
		if err == nil {
			each(n-1, Row{Binding: r.table.Binding, Values: row[2:], NotBefore: string(row[1].Data), Omitted: omitted})
		}
		return err
	})
}
