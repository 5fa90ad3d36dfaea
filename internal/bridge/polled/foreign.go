package polled

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// ForeignFix is the advice for a foreign table that reads a table with partitions.
const ForeignFix = "replace it with one foreign table for each partition of the remote table"

// ClashSeen says why the rows of a foreign table cannot be marked or deleted.
func ClashSeen(foreign string, marks bool) string {
	return "the foreign table " + foreign + " reads a table with partitions, so PostgreSQL would also " + Finishes(marks) + " unpublished rows"
}

// ExamineForeign returns the names of an outbox's foreign tables, and the problem if one is seen to read a table with partitions. The catalog does not
// show that, so it looks for rows with the same ctid in the first 100 pages. A nil problem therefore proves nothing.
func ExamineForeign(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) (names []string, found *Problem, err error) {
	var oids []uint32
	err = sql.QueryRow(ctx, `SELECT array_agg(ftrelid), array_agg((pg_identify_object('pg_class'::regclass, ftrelid, 0)).identity ORDER BY ftrelid)
		FROM pg_foreign_table WHERE ftrelid IN (`+pgcatalog.Parts("$1::text::regclass")+`)`, t.Quoted()).Scan(&oids, &names)
	if err != nil || len(oids) == 0 {
		return nil, nil, err
	}
	var name string
	err = sql.QueryRow(ctx, "SELECT (pg_identify_object('pg_class'::regclass, t.tableoid, 0)).identity"+t.From()+
		" WHERE t.tableoid = ANY ($1::oid[]) AND t.ctid < '(100,0)' GROUP BY t.tableoid, t.ctid HAVING count(*) > 1 LIMIT 1", oids).Scan(&name)
	if errors.Is(err, pgx.ErrNoRows) {
		return names, nil, nil
	}
	if err != nil {
		return names, nil, err
	}
	return names, &Problem{Seen: ClashSeen(name, t.Marks), Or: ForeignFix}, nil
}
