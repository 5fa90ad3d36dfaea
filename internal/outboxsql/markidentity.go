package outboxsql

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"
)

// MarkIdentity tells the mark's column from a later column with the same name. It is zero if there is no mark. It is stored as JSON.
type MarkIdentity struct {
	// Table is the OID of the outbox.
	Table uint32 `json:"table"`
	Name  string `json:"name"`
	// Number is the column's attnum, which PostgreSQL never uses again in that table.
	Number int16 `json:"number"`
}

// Replaces reports whether m is another column than former, with the same name and in the same table. A table that was created again,
// as by a restore, is another table.
func (m MarkIdentity) Replaces(former MarkIdentity) bool {
	return m.Table == former.Table && m.Name == former.Name && m.Number != former.Number
}

// MayHaveDone reports whether the table has a row that is marked as published. It reads few rows, and is true if those are not all.
func MayHaveDone(ctx context.Context, q Querier, t *Table) (may bool, err error) {
	const sample = "1000"
	query := "SELECT count(*) = " + sample + " OR bool_or(s.done) IS TRUE FROM (SELECT " + t.Done() + " AS done" + t.From() + " LIMIT " + sample + ") AS s"
	err = q.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&may)
	return may, err
}

// CountUnlessDone counts our rows, up to most. It returns 0 if one of them is marked as published. It may read the whole table.
func CountUnlessDone(ctx context.Context, q Querier, t *Table, most int) (rows int, err error) {
	query := "SELECT count(*) FROM (SELECT" + t.From() + " WHERE " + t.Ours() + " LIMIT " + strconv.Itoa(most) + ") AS s" +
		" WHERE NOT EXISTS (SELECT" + t.From() + " WHERE " + t.Done() + ")"
	err = q.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&rows)
	return rows, err
}
