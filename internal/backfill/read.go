// Package backfill reads outbox rows from their tables, and finds those that a stream does not have. All events that come from
// a table, and not from the WAL, are read here.
package backfill

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/roworder"
)

// Table is an outbox and the column that defines the order of its rows.
type Table struct {
	*event.Table
	// OrderBy is the configured column. If it is "", Read uses seq, or an integer id.
	OrderBy string
	// PublishedAt is the column that a polling source sets when a row is published; "" with a slot. While it is NULL, a row is neither
	// missing nor selected.
	PublishedAt string
}

// quoted returns the table's name, quoted for SQL.
func (t Table) quoted() string { return pgx.Identifier(strings.SplitN(t.Name, ".", 2)).Sanitize() }

// OrderError means that no column defines the order in which a table's rows were written.
type OrderError struct {
	Table   string
	Created string // the column of created_at; "": none
}

func (e *OrderError) Error() string {
	return fmt.Sprintf("read table %s: no column defines the order of its rows: it has no column seq, and its id is not an integer", e.Table)
}

// Hint returns how to fix it.
func (e *OrderError) Hint() string {
	return "add one: " + e.SQL() + "; or name one with outboxes[].order_by"
}

// SQL returns the statement that adds the column.
func (e *OrderError) SQL() string {
	return roworder.AddColumn(e.Table, roworder.Default, e.Created)
}

// Snapshot opens a read-only transaction that sees exactly what the exported snapshot sees.
func Snapshot(ctx context.Context, conn *pgx.Conn, snapshot string) (pgx.Tx, error) {
	tx, err := conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly})
	if err != nil {
		return nil, fmt.Errorf("begin reading the snapshot: %w", err)
	}
	// The name comes from the server. It is quoted as a literal, because SET takes no parameters.
	literal := "'" + strings.ReplaceAll(snapshot, "'", "''") + "'"
	if err := prepare(ctx, tx, "SET TRANSACTION SNAPSHOT "+literal, "SET LOCAL statement_timeout = 0", unlimitedIdle); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare reading the snapshot: %w", err), tx.Rollback(ctx))
	}
	return tx, nil
}

// AsReplicated are the statements that make a transaction read every row, in the form that the replication stream has. Message ids
// depend on that form. Without row_security, a role that may not see every row gets an error, and not fewer rows.
var AsReplicated = []string{
	"SET LOCAL row_security = off",
	"SET LOCAL TimeZone = 'UTC'", "SET LOCAL DateStyle = 'ISO'", "SET LOCAL bytea_output = 'hex'", "SET LOCAL extra_float_digits = 3",
}

func prepare(ctx context.Context, tx pgx.Tx, first ...string) error {
	for _, statement := range append(first, AsReplicated...) {
		if _, err := tx.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// Read calls each with every row of the table, in the table's order, as text values. The tuple is valid only during the call.
func Read(ctx context.Context, tx pgx.Tx, t Table, each func(*event.Binding, decoder.Tuple) error) error {
	name := t.quoted()
	columns, err := describe(ctx, tx, name)
	if err != nil {
		return fmt.Errorf("read table %s: %w", t.Name, err)
	}
	binding, err := t.BindColumns(columns)
	if err != nil {
		return err
	}
	order, err := t.Order(binding)
	if unordered := (*OrderError)(nil); errors.As(err, &unordered) {
		var rows bool
		if err := tx.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+name+")").Scan(&rows); err != nil {
			return fmt.Errorf("read table %s: %w", t.Name, err)
		}
		if !rows { // an empty table needs no order
			return nil
		}
	}
	if err != nil {
		return err
	}
	by, err := roworder.Read(ctx, tx, t.Name, order, binding)
	if err != nil {
		return err
	}
	sql := selection(name, columns) + " ORDER BY " + by.SQL()
	err = readRows(ctx, tx, sql, nil, func(row decoder.Tuple) error { return each(binding, row) })
	if err != nil {
		return fmt.Errorf("read table %s: %w", t.Name, err)
	}
	return nil
}

// readRows calls each with the rows of a query as text. A row is valid only during the call.
func readRows(ctx context.Context, tx pgx.Tx, sql string, args []any, each func(decoder.Tuple) error) error {
	modes := []any{pgx.QueryExecModeExec, pgx.QueryResultFormats{pgx.TextFormatCode}}
	rows, err := tx.Query(ctx, sql, append(modes, args...)...)
	if err != nil {
		return err
	}
	defer rows.Close()
	var tuple decoder.Tuple
	for rows.Next() {
		tuple = Tuple(tuple[:0], rows.RawValues())
		if err := each(tuple); err != nil {
			return err
		}
	}
	return rows.Err()
}

// Tuple appends a result row to tuple, without copying values.
func Tuple(tuple decoder.Tuple, raw [][]byte) decoder.Tuple {
	for _, v := range raw {
		value := decoder.Value{Kind: decoder.ValueText, Data: v}
		if v == nil {
			value.Kind = decoder.ValueNull
		}
		tuple = append(tuple, value)
	}
	return tuple
}

// describe returns the names and types of a table's columns, without reading a row.
func describe(ctx context.Context, tx pgx.Tx, name string) ([]event.Column, error) {
	rows, err := tx.Query(ctx, "SELECT * FROM "+name+" LIMIT 0")
	if err != nil {
		return nil, err
	}
	rows.Close()
	return toColumns(rows.FieldDescriptions()), rows.Err()
}

func toColumns(fields []pgconn.FieldDescription) []event.Column {
	columns := make([]event.Column, len(fields))
	for i, f := range fields {
		columns[i] = event.Column{Name: f.Name, TypeOID: f.DataTypeOID}
	}
	return columns
}

// Order returns the column that defines the order of the table's rows, or an *OrderError if there is none.
func (t Table) Order(b *event.Binding) (string, error) {
	if order := roworder.Column(t.OrderBy, b.IDColumn(), b.Columns()); order != "" {
		return order, nil
	}
	if t.OrderBy != "" {
		return "", &event.SchemaError{Table: t.Name, Column: t.OrderBy, Reason: "set as order_by, but not in the table"}
	}
	return "", &OrderError{t.Name, b.CreatedAtColumn()}
}

// selection returns a SELECT of every column of a table, with the alias t. The values are read in text format, as in the
// replication stream. They are not cast to text, because that changes values of inet and char(n).
func selection(name string, columns []event.Column) string {
	var b strings.Builder
	b.WriteString("SELECT ")
	for i, c := range columns {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString("t." + pgx.Identifier{c.Name}.Sanitize())
	}
	b.WriteString(" FROM ")
	b.WriteString(name)
	b.WriteString(" AS t")
	return b.String()
}
