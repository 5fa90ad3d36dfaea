package evidence

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Turnover is what shows whether the rows of a table outlive their transaction. Nothing proves that they do not: a relay that deletes
// each row leaves the same statistics.
type Turnover struct {
	// Debezium means that the table has the columns of Debezium's outbox, whose libraries delete each row at once.
	Debezium bool
	// The statistics of the table and its partitions.
	Inserted, Updated, Deleted int
	HasRows                    bool
}

// Hint returns why the application may delete its rows at once, or "".
func (t Turnover) Hint() string {
	switch {
	case t.HasRows, t.Updated > 0:
		return ""
	case t.Inserted > 0 && t.Deleted > 0:
		return fmt.Sprintf("the table is empty after %s, and no row was ever updated", units.Count(t.Inserted, "insert", "inserts"))
	case t.Debezium:
		return "the table is empty, and has the columns of Debezium's outbox"
	}
	return ""
}

// Turnover reads the statistics, and looks for a row.
func (t *Table) Turnover(ctx context.Context) (Turnover, error) {
	o := Turnover{Debezium: t.typeOf("aggregatetype") != 0 && t.typeOf("aggregateid") != 0 && t.typeOf("type") != 0}
	sql := `SELECT sum(pg_stat_get_tuples_inserted(relid)), sum(pg_stat_get_tuples_updated(relid)), sum(pg_stat_get_tuples_deleted(relid)),
		(SELECT count(*) FROM (SELECT FROM ` + outboxsql.Quote(t.name) + ` LIMIT 1) AS s)
		FROM (SELECT ` + t.regclass() + ` AS relid UNION SELECT relid FROM pg_partition_tree(` + t.regclass() + `)) AS tree`

	var rows int
	err := t.count(ctx, sql, &o.Inserted, &o.Updated, &o.Deleted, &rows)
	o.HasRows = rows > 0
	return o, err
}

func (t *Table) regclass() string { return outboxsql.Literal(outboxsql.Quote(t.name)) + "::regclass" }

// Referrers returns the other tables with a foreign key to this one. Deleting a row fails because of theirs, or changes them.
func (t *Table) Referrers(ctx context.Context) ([]string, error) {
	const query = `SELECT DISTINCT fn.nspname || '.' || f.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		JOIN pg_constraint k ON k.confrelid = c.oid AND k.conrelid <> c.oid AND k.contype = 'f' AND k.conparentid = 0
		JOIN pg_class f ON f.oid = k.conrelid JOIN pg_namespace fn ON fn.oid = f.relnamespace
		WHERE n.nspname || '.' || c.relname = $1 ORDER BY 1`
	rows, _ := t.conn.Query(ctx, query, t.name) // CollectRows returns its error
	names, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return nil, fmt.Errorf("read the foreign keys to %s: %w", t.name, err)
	}
	return names, nil
}
