package backfill

import (
	"bytes"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// One returns the row that has an id, as Read would. The values are copies; nil means that there is no such row. If several
// rows have the id, it prefers the one with the key (see event.AppendKey), which may be empty.
func One(ctx context.Context, conn *pgx.Conn, t Table, id []byte, key string) (columns []event.Column, values decoder.Tuple, err error) {
	tx, err := conn.BeginTx(ctx, pgx.TxOptions{AccessMode: pgx.ReadOnly})
	if err != nil {
		return nil, nil, fmt.Errorf("read a row of %s: %w", t.Name, err)
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if err := prepare(ctx, tx); err != nil {
		return nil, nil, fmt.Errorf("read a row of %s: %w", t.Name, err)
	}
	name := t.quoted()
	if columns, err = describe(ctx, tx, name); err != nil {
		return nil, nil, fmt.Errorf("read a row of %s: %w", t.Name, err)
	}
	binding, err := t.BindColumns(columns)
	if err != nil {
		return nil, nil, err
	}
	// The column itself is compared, so that its index can be used. PostgreSQL reads the text as a value of the column's type.
	sql := selection(name, columns) + " WHERE t." + pgx.Identifier{binding.IDColumn()}.Sanitize() + " = $1"
	rows, err := tx.Query(ctx, sql, pgx.QueryExecModeExec, pgx.QueryResultFormats{pgx.TextFormatCode}, string(id))
	if err != nil {
		return nil, nil, fmt.Errorf("read a row of %s: %w", t.Name, err)
	}
	defer rows.Close()
	var found event.Event
	for rows.Next() {
		values = values[:0]
		for _, v := range Tuple(nil, rows.RawValues()) {
			v.Data = bytes.Clone(v.Data) // an empty value must not become nil, which is NULL
			values = append(values, v)
		}
		_ = binding.Fill(&found, values) // a row that cannot be published has a key too
		if key == "" || string(found.Key) == key {
			break
		}
	}
	rows.Close()
	if err := rows.Err(); err != nil {
		return nil, nil, fmt.Errorf("read a row of %s: %w", t.Name, err)
	}
	return columns, values, nil
}
