package charset

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Query calls each with the rows of a query as text, which is converted here and not by PostgreSQL. A row is valid only during the call.
// The connection changes its encoding only for this statement, in the same round trip. After an error, the rollback restores it.
func (c *Charset) Query(ctx context.Context, conn *pgx.Conn, sql string, args []any, each func(values [][]byte) error) error {
	return c.query(ctx, conn, sql, args, func(_ []pgconn.FieldDescription, values [][]byte) error { return each(values) })
}

// ForEachRow is pgx.ForEachRow for a query whose texts may have stray bytes, in a database of any encoding.
func ForEachRow(ctx context.Context, conn *pgx.Conn, sql string, args, scans []any, each func() error) error {
	c := Of(conn.PgConn())
	if c == nil {
		rows, _ := conn.Query(ctx, sql, args...) // ForEachRow returns the error
		_, err := pgx.ForEachRow(rows, scans, each)
		return err
	}
	return c.query(ctx, conn, sql, args, func(fields []pgconn.FieldDescription, values [][]byte) error {
		if err := pgx.ScanRow(conn.TypeMap(), fields, values, scans...); err != nil {
			return err
		}
		return each()
	})
}

// query is Query with the descriptions of the columns. After an error of each, it discards the remaining rows, so that the batch still restores
// the encoding. That error takes precedence over one of the server.
func (c *Charset) query(ctx context.Context, conn *pgx.Conn, sql string, args []any, each func([]pgconn.FieldDescription, [][]byte) error) error {
	var params pgx.ExtendedQueryBuilder
	if err := params.Build(conn.TypeMap(), nil, args); err != nil {
		return err
	}
	statement, err := c.Encode([]byte(sql))
	for i, value := range params.ParamValues {
		if value != nil && err == nil {
			params.ParamValues[i], err = c.Encode(value)
		}
	}
	if err != nil {
		return err
	}

	const use = "SELECT pg_catalog.set_config('client_encoding', $1, true)"
	var batch pgconn.Batch
	batch.ExecParams(use, [][]byte{[]byte(c.Name)}, nil, nil, nil)
	batch.ExecParams(string(statement), params.ParamValues, nil, nil, nil)
	batch.ExecParams(use, [][]byte{[]byte(conn.PgConn().ParameterStatus("client_encoding"))}, nil, nil, nil)
	results := conn.PgConn().ExecBatch(ctx, &batch)

	var (
		buffer []byte
		values [][]byte
	)
	n := 0 // the index in the batch: 0 sets the encoding, 1 is the query, and 2 restores the encoding
	for ; results.NextResult(); n++ {
		rows := results.ResultReader()
		for n == 1 && err == nil && rows.NextRow() {
			buffer, values = buffer[:0], values[:0]
			for _, raw := range rows.Values() {
				values = append(values, c.Decode(&buffer, raw))
			}
			err = each(rows.FieldDescriptions(), values)
		}
		_, _ = rows.Close() // results has its error too
	}

	failed := results.Close()
	if refusal := (*pgconn.PgError)(nil); errors.As(failed, &refusal) && n > 0 {
		c.DecodeError(refusal)
	}
	if err != nil {
		return err
	}
	return failed
}
