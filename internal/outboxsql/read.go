package outboxsql

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
)

func (t *Table) names() []string {
	names := make([]string, len(t.Binding.Columns()))
	for i, c := range t.Binding.Columns() {
		names[i] = c.Name
	}
	return names
}

// All returns every column as a list for SELECT. Values are read in text format, as in the replication stream. They are not cast to
// text, because that changes values of inet and char(n).
func (t *Table) All() string { return List(t.names(), Column) }

// Read calls each with every Unpublished row, in the table's order. A row is valid only during the call, and has
// only Binding, Values and Omitted.
// If a rewrite hides rows from the snapshot, Read fails before the first call, so that no row overtakes a hidden one.
// known is the table as it was opened earlier in the snapshot of tx, or nil.
func Read(ctx context.Context, tx pgx.Tx, s Spec, known *Table, each func(Row) error) error {
	var (
		batch   pgx.Batch
		columns []event.Column
	)
	batch.Queue(s.noRows()).Query(func(rows pgx.Rows) (err error) {
		columns, err = columnsOf(rows)
		return err
	})
	hidesRows := compareFiles(&batch, s.Name, "pg_relation_size(oid) > 0") // a newer snapshot would find no rows in empty files either
	if err := tx.SendBatch(ctx, &batch).Close(); err != nil {
		return fmt.Errorf("read table %s: %w", s.Name, err)
	}
	t, err := reopen(ctx, tx, s, columns, known)
	if err != nil {
		return err
	}
	if err := hidesRows(); err != nil {
		return err
	}

	sql := "SELECT " + t.All() + t.From() + " WHERE " + t.Unpublished()
	order, unordered := t.Order()
	if unordered != nil { // a table without such rows needs no order
		return t.Rows(ctx, tx, sql+" LIMIT 1", nil, 0, func(decoder.Tuple, Omitted) error { return unordered })
	}
	err = t.Rows(ctx, tx, sql+" ORDER BY "+order.SQL(), nil, 0, func(row decoder.Tuple, omitted Omitted) error {
		return each(Row{Binding: t.Binding, Values: row, Omitted: omitted})
	})
	if err != nil {
		return fmt.Errorf("read table %s: %w", t.Name, err)
	}
	return nil
}

// Row is a copy of a row.
type Row struct {
	Binding *event.Binding
	// Values is nil if there is no such row.
	Values decoder.Tuple
	// Ours, Unpublished and Done say whether the row meets the Table's conditions of these names.
	Ours, Unpublished, Done bool
	// NotBefore is the time for which the row waits (see Spec.Due), as in RFC 3339 or "infinity". It is empty if the row is due.
	NotBefore string
	Omitted   Omitted
	// HasTwin is set by One if another row has the same key.
	HasTwin bool
}

// One returns the row that has an id. If several have it, it prefers our own, and the one with the key (see event.AppendKey), which
// may be empty.
func One(ctx context.Context, conn *pgx.Conn, s Spec, id []byte, key string) (Row, error) {
	return readOne(ctx, conn, s, key, []any{string(id)}, func(t *Table) string {
		// The column itself is compared, so that its index can be used. PostgreSQL reads the text as a value of the column's type.
		return " WHERE " + t.IDIs("$1") + " ORDER BY 1 DESC NULLS LAST"
	})
}

// Newest returns the last row that would be published now, in the table's order or in the best guess at it. If there is none, it returns
// the last of our rows. Unlike in LastRows, NULL in the order column counts as last, as it does in an index. So the row may be older than that
// column, but sorting NULL first would read the whole table.
func Newest(ctx context.Context, conn *pgx.Conn, s Spec) (Row, error) {
	r, err := last(ctx, conn, s, func(t *Table) string { return And(t.Unpublished(), t.Times().IsDue()) })
	if err != nil || r.Values != nil {
		return r, err
	}
	return last(ctx, conn, s, (*Table).Ours)
}

func last(ctx context.Context, conn *pgx.Conn, s Spec, where func(*Table) string) (Row, error) {
	return readOne(ctx, conn, s, "", nil, func(t *Table) string {
		return " WHERE " + where(t) + " ORDER BY " + t.order.lastFirst() + " LIMIT 1"
	})
}

// readOne returns a copy of one of the rows that a WHERE clause selects: the first if key is "", and otherwise the one with that key, or
// else the last. args are the clause's parameters. Without any, the constraints of the order are read too, so that the clause can sort by it.
func readOne(ctx context.Context, conn *pgx.Conn, s Spec, key string, args []any, where func(*Table) string) (r Row, err error) {
	err = Reading(ctx, conn, func(tx pgx.Tx) error {
		columns, err := resultColumns(ctx, tx, s)
		if err != nil {
			return err
		}
		t, err := Describe(s, columns)
		if err == nil {
			err = t.readHiddenTypes(ctx, tx)
		}
		if err != nil {
			return err
		}
		if args == nil {
			unique, err := IsUnique(ctx, tx, t.Name, t.order.Columns)
			if err != nil {
				return fmt.Errorf("read constraints of column %s of %s: %w", t.order, t.Name, err)
			}
			t.order.addConstraints(unique)
		}
		t.Marks = t.Marks && t.Has(t.MarkColumn()) // a row can be shown before the column is added
		r.Binding = t.Binding

		const valuesAt = 4 // after the stateColumns
		var found, other event.Event
		sql := "SELECT " + t.stateColumns() + ", " + t.All() + t.From() + where(t)
		return t.Rows(ctx, tx, sql, args, valuesAt, func(row decoder.Tuple, omitted Omitted) error {
			if r.Values != nil && key == "" {
				return nil
			}
			if r.Values != nil && string(found.Key) == key {
				_ = t.Binding.Fill(&other, row[valuesAt:])
				r.HasTwin = r.HasTwin || string(other.Key) == key
				return nil
			}
			r = Row{t.Binding, nil, IsTrue(row[0]), IsTrue(row[1]), IsTrue(row[2]), string(row[3].Data), omitted, false}
			for _, v := range row[valuesAt:] {
				v.Data = bytes.Clone(v.Data) // an empty value must not become nil, which is NULL
				r.Values = append(r.Values, v)
			}
			_ = t.Binding.Fill(&found, r.Values) // a row that cannot be published has a key too
			return nil
		})
	})
	if err != nil {
		return Row{}, fmt.Errorf("read a row of %s: %w", s.Name, err)
	}
	return r, nil
}

// resultColumns is Columns for a reader of rows: it fails as reading them would, and keeps the table from changing until tx ends.
func resultColumns(ctx context.Context, tx pgx.Tx, s Spec) ([]event.Column, error) {
	rows, err := tx.Query(ctx, s.noRows(), pgx.QueryExecModeExec)
	if err != nil {
		return nil, err
	}
	return columnsOf(rows)
}

// noRows returns a query that has all columns of the table.
func (s Spec) noRows() string { return "SELECT *" + s.From() + " LIMIT 0" }

// columnsOf closes a result, and returns its columns.
func columnsOf(rows pgx.Rows) (columns []event.Column, err error) {
	rows.Close()
	for _, f := range rows.FieldDescriptions() {
		columns = append(columns, event.Column{Name: f.Name, TypeOID: f.DataTypeOID})
	}
	return columns, rows.Err()
}

// OpenToRead is Open for a transaction that goes on to read rows. It fails if the role may not read all of them.
func OpenToRead(ctx context.Context, tx pgx.Tx, s Spec) (*Table, error) {
	columns, err := resultColumns(ctx, tx, s)
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", s.Name, err)
	}
	return reopen(ctx, tx, s, columns, nil)
}

// reopen is Open for a table whose present columns were read. If known has the same, the catalog is not read again. known may be nil.
func reopen(ctx context.Context, tx pgx.Tx, s Spec, columns []event.Column, known *Table) (*Table, error) {
	if known == nil || !slices.Equal(columns, known.Binding.Columns()) {
		return only(openAll(ctx, tx, []Spec{s}, map[string][]event.Column{s.Name: columns}))
	}
	t := *known
	t.Spec = s
	return &t, checkWithServer(ctx, tx, &t, map[string]bool{})
}

// IsTrue reports whether a condition that was selected is true.
func IsTrue(v decoder.Value) bool { return string(v.Data) == "t" }

// Rows calls each with the rows of a query as text. A row is valid only during the call. Values may have stray bytes: see package stray.
func Rows(ctx context.Context, tx Querier, sql string, args []any, each func(decoder.Tuple) error) error {
	var tuple decoder.Tuple
	if conn := connOf(tx); conn != nil {
		if c := charset.Of(conn.PgConn()); c != nil {
			return c.Query(ctx, conn, sql, args, func(values [][]byte) error {
				tuple = Tuple(tuple[:0], values)
				return each(tuple)
			})
		}
	}
	modes := []any{pgx.QueryExecModeExec, pgx.QueryResultFormats{pgx.TextFormatCode}}
	rows, err := tx.Query(ctx, sql, append(modes, args...)...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		tuple = Tuple(tuple[:0], rows.RawValues())
		if err := each(tuple); err != nil {
			return err
		}
	}
	return rows.Err()
}

// firstValues returns the first column of each row of a query, as text. After an error, it returns those that it has read.
func firstValues(ctx context.Context, tx pgx.Tx, sql string) (values []string, err error) {
	err = Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
		values = append(values, string(row[0].Data))
		return nil
	})
	return values, err
}

// connOf returns the connection of a Querier, or nil if it has none of its own.
func connOf(q Querier) *pgx.Conn {
	if tx, ok := q.(pgx.Tx); ok {
		return tx.Conn()
	}
	conn, _ := q.(*pgx.Conn)
	return conn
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
