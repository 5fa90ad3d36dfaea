package migrations

import (
	"context"
	_ "embed" // for partition.sql
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/anonymous"
)

//go:embed partition.sql
var partitionSQL string

// Lengths of partitions.
const (
	Daily  = "daily"
	Hourly = "hourly"
)

// outboxes returns which outboxes exist, and whether they are partitioned.
func outboxes(ctx context.Context, conn *pgx.Conn) (map[string]bool, error) {
	const query = `SELECT relname::text, relkind = 'p' FROM pg_class WHERE oid IN (to_regclass('public.outbox'), to_regclass('public.feature_outbox'))`
	rows, err := conn.Query(ctx, query)
	if err != nil {
		return nil, fmt.Errorf("look for outboxes: %w", err)
	}
	partitioned := map[string]bool{}
	var (
		name string
		is   bool
	)
	_, err = pgx.ForEachRow(rows, []any{&name, &is}, func() error {
		partitioned[name] = is
		return nil
	})
	return partitioned, err
}

// partition partitions the outboxes that were created since before was read. Others are left as they are, and reported in Kept.
func (r *Result) partition(ctx context.Context, conn *pgx.Conn, length string, before map[string]bool) error {
	now, err := outboxes(ctx, conn)
	if err != nil {
		return err
	}
	step, name, count := "1 day", `"_p"YYYYMMDD`, 14
	if length == Hourly {
		step, name, count = "1 hour", `"_p"YYYYMMDD"_"HH24MI`, 72
	}
	for _, table := range []string{"outbox", "feature_outbox"} {
		_, old := before[table]
		partitioned, exists := now[table]
		switch {
		case !exists || partitioned:
		case old:
			r.Kept = append(r.Kept, fmt.Sprintf("table %s exists and is not partitioned; docs/maintenance.md says how to replace it", table))
		default:
			sql := fmt.Sprintf(partitionSQL, table, step, name, count) + anonymous.RevokeTable("public."+table)
			if _, err := conn.Exec(ctx, sql, pgx.QueryExecModeSimpleProtocol); err != nil {
				return fmt.Errorf("partition table %s: %w", table, err)
			}
		}
	}
	return nil
}
