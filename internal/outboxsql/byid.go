package outboxsql

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// IDType returns the type of the id as SQL.
func (t *Table) IDType(ctx context.Context, q Querier) (typ string, err error) {
	err = q.QueryRow(ctx, "SELECT format_type($1, -1)", t.TypeOf(t.IDName())).Scan(&typ) // with NULL, char(n) would become char(1)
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
	typ, err := t.IDType(ctx, tx)
	sql := "SELECT wanted.n, " + t.notBefore() + ", " + t.All() + " FROM unnest($1::text[]::" + typ + "[]) WITH ORDINALITY AS wanted (id, n) JOIN " +
		t.Quoted() + " AS t ON " + t.ID() + " = wanted.id ORDER BY wanted.n"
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
