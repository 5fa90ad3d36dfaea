package backfill

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/roworder"
	"github.com/tidegate-cdc/tidegate/internal/table"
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

// OrderError is table.OrderError.
type OrderError = table.OrderError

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
	return "", &OrderError{Table: t.Name, Created: b.CreatedAtColumn()}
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
