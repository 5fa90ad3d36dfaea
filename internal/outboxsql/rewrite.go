package outboxsql

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// files describes the files of a table and its partitions that a rewrite has replaced. ALTER TABLE … TYPE and pg_repack give every row a
// new xmin, as an UPDATE would.
type files struct {
	digest string
	// before is a transaction id above that of every rewrite.
	before uint64
}

func readFiles(ctx context.Context, q Querier, table string) (f files, err error) {
	const rewritten = " FILTER (WHERE relfilenode <> t.oid)"
	query := "SELECT coalesce(left(encode(sha256((string_agg(relfilenode::text, ' ' ORDER BY t.oid)" + rewritten + ")::bytea), 'hex'), 16), ''), " +
		"coalesce(max(" + RowXID + ")" + rewritten + " + 1, 0) " +
		"FROM pg_class t WHERE relkind = 'r' AND t.oid IN (" + pgcatalog.Parts("("+oidOfName+")") + ")"
	if err := q.QueryRow(ctx, query, table).Scan(&f.digest, &f.before); err != nil {
		return f, fmt.Errorf("read the files of %s: %w", table, err)
	}
	return f, nil
}

// RequireCurrent returns an error if the table was rewritten or replaced after the snapshot of tx was taken. It then looks empty, or
// changed. tx must have read the table, so that it holds a lock. The statements of then follow in the same round trip, also for such a table.
func RequireCurrent(ctx context.Context, tx pgx.Tx, table string, then ...string) error {
	var batch pgx.Batch
	rewritten := compareFiles(&batch, table, "true")
	for _, statement := range then {
		batch.Queue(statement)
	}
	if err := tx.SendBatch(ctx, &batch).Close(); err != nil {
		return fmt.Errorf("read the files of %s: %w", table, err)
	}
	return rewritten()
}

// compareFiles queues a query that compares pg_class, which shows the snapshot, with functions that show the present. matters is a condition for the
// table or partition that has a new file. Once the batch was sent, rewritten returns a *RewrittenError or nil.
func compareFiles(batch *pgx.Batch, table, matters string) (rewritten func() error) {
	query := `SELECT to_regclass($2)::oid IS DISTINCT FROM (` + oidOfName + `) OR EXISTS (
		SELECT FROM (` + pgcatalog.Parts("to_regclass($2)") + `) AS part
		 WHERE (SELECT CASE WHEN relfilenode <> pg_relation_filenode(oid) THEN ` + matters + ` END FROM pg_class WHERE oid = part.id))`
	var stale bool
	batch.Queue(query, table, Quote(table)).QueryRow(func(row pgx.Row) error { return row.Scan(&stale) })
	return func() error {
		if stale {
			return &RewrittenError{table}
		}
		return nil
	}
}

// RewrittenError means that a table was truncated, rewritten or replaced after a snapshot was taken.
type RewrittenError struct{ Table string }

func (e *RewrittenError) Error() string { return e.Unwrap().Error() }

// Unwrap returns a serialization failure, which is retried.
func (e *RewrittenError) Unwrap() error {
	return &pgconn.PgError{Severity: "ERROR", Code: "40001", Message: "table " + e.Table + " was rewritten while it was read"}
}

// withRewrite sets b.RewrittenBefore.
func withRewrite(ctx context.Context, q Querier, table string, b Boundary) (Boundary, error) {
	if b.Withheld.XID == 0 {
		return b, nil
	}
	now, err := readFiles(ctx, q, table)
	if now.digest != b.Withheld.Files && now.before > b.Withheld.XID {
		b.RewrittenBefore = now.before
	}
	return b, err
}
