package migrations

import (
	"context"
	_ "embed" // for format1.sql
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

//go:embed format1.sql
var format1SQL string

// format1Table is an outbox as format 1 created it, and the column that it lacks.
//
// Format 1 recorded versions 1 and 2 too, and any release records them also if it finds an application's table of the same name. So only the
// table itself shows whether it needs the column.
type format1Table struct {
	name             string
	columns          []string // name, type and, of an identity, pg_attribute.attidentity
	column, dataType string
	kept             string // how it still differs from a new table
}

// format1Tables holds the outboxes by the version of the migration that creates them.
var format1Tables = map[int64]format1Table{
	outboxVersion: {
		name: "public.outbox", column: "aggregate_version", dataType: "bigint",
		columns: []string{
			"id uuid", "seq int8 a", "aggregate_type text", "aggregate_id text", "event_type text", "payload jsonb", "headers jsonb",
			"traceparent text", "created_at timestamptz", "published_at timestamptz",
		},
	},
	featuresVersion: {
		name: "public.feature_outbox", column: "previous_place", dataType: "float8[]",
		columns: []string{
			"id int8 d", "feature_id int8", "feature_version int4", "event_type text", "routing_key text", "schema_version int4",
			"created_at timestamptz", "published_at timestamptz",
		},
		kept: "table feature_outbox keeps its integer id, because message ids contain it; the id orders its rows, so it needs no column seq",
	},
}

// exists returns the SQL condition that the table is that of format 1: it begins with the same columns, and has one of the same autovacuum
// thresholds. A partitioned copy cannot have those.
func (t format1Table) exists() string {
	return fmt.Sprintf(`EXISTS (SELECT FROM pg_class c WHERE c.oid = to_regclass('%s')
        AND (relkind = 'p' OR reloptions && '{autovacuum_vacuum_insert_threshold=50000, autovacuum_analyze_threshold=20000}')
        AND ARRAY(SELECT rtrim(concat_ws(' ', attname, typname, attidentity)) FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
                   WHERE attrelid = c.oid AND attnum > 0 ORDER BY attnum LIMIT %d)
            = '{%s}')`, t.name, len(t.columns), strings.Join(t.columns, ", "))
}

// outdated returns the SQL condition that the table is that of format 1, and still lacks the column.
func (t format1Table) outdated() string {
	return t.exists() + fmt.Sprintf("\n        AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass('%s') AND attname = '%s')", t.name, t.column)
}

// upgrade returns the statement that adds the column if the table is outdated. It needs a transaction of its own: holding the locks of
// two tables could deadlock with the application.
func (t format1Table) upgrade() string {
	return strings.NewReplacer("{outdated}", t.outdated(), "{table}", t.name, "{column}", t.column+" "+t.dataType).Replace(format1SQL)
}

// incomplete reports whether a table of format 1 lacks what the migration provides, even if its version is recorded.
func (m Migration) incomplete(ctx context.Context, conn *pgx.Conn) (is bool, err error) {
	t, old := format1Tables[m.Version]
	if !old {
		return false, nil
	}
	return m.evaluate(ctx, conn, t.outdated())
}

// completeFormat1 adds the missing columns. Each step is one statement and depends only on the catalog, so the next
// run continues an interrupted one.
func (r *Result) completeFormat1(ctx context.Context, conn *pgx.Conn) error {
	recorded, err := appliedAt(ctx, conn)
	if err != nil {
		return err
	}
	for _, m := range All() {
		incomplete, err := m.incomplete(ctx, conn)
		switch {
		case err != nil:
			return err
		case !incomplete:
		default:
			t := format1Tables[m.Version]
			if _, err := conn.Exec(ctx, t.upgrade()); err != nil {
				return fmt.Errorf("add column %s to %s: %w", t.column, t.name, err)
			}
			if err := endStep(ctx, conn); err != nil {
				return err
			}
			if _, ok := recorded[m.Version]; ok { // else apply reports it
				r.Applied = append(r.Applied, m)
			}
			if t.kept != "" {
				r.Kept = append(r.Kept, t.kept)
			}
		}
	}
	return nil
}
