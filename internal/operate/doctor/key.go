package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

func checkKeys(ctx context.Context, f *Facts) (all []Finding) {
	for _, o := range f.outboxes {
		if t := f.tables[o.Table.Name]; t != nil && t.exists {
			all = append(all, primaryKeyFinding(ctx, f.sql, t).of(o.Table.Name))
		}
	}
	return all
}

func primaryKeyFinding(ctx context.Context, sql *pgx.Conn, t *tableFacts) Finding {
	const seen = "it has no primary key, so an id can be used twice"
	switch {
	case t.primaryKey:
		return ok("it has a primary key")
	case t.outbox == nil: // its id is not known
		return found(Warn, seen, step(Do, "correct its mapping first (columns), and run tidegate doctor again"))
	case t.mapped():
		return found(Warn, seen, writeIDsOnce(t.outbox, ""))
	}
	return found(Warn, seen, addKey(ctx, sql, t.outbox))
}

// addKey returns the statement that adds a primary key, if PostgreSQL takes it and only a repeated id can break it.
// The key of a partitioned table must contain the columns that it is partitioned by, and makes them NOT NULL.
func addKey(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) Step {
	p, err := readPartitioning(ctx, sql, t)
	if err != nil {
		return writeIDsOnce(t, "")
	}

	isID := func(column string) bool { return column == t.IDName() }
	isNotNull := func(column string) bool { return !t.GrowthOf(column).Nullable }
	key := append([]string{t.IDName()}, slices.DeleteFunc(p.columns, isID)...)
	nullable := slices.DeleteFunc(slices.Clone(key), isNotNull)

	switch {
	case len(nullable) > 0:
		return writeIDsOnce(t, "A primary key would make each insert fail in which "+strings.Join(nullable, " or ")+" is NULL")
	case p.byExpression:
		return writeIDsOnce(t, "A table that is partitioned by an expression can have no primary key")
	case p.hasForeignPart:
		return writeIDsOnce(t, "A foreign table holds some of its rows, and can have no primary key")
	case p.hasKeyedPart:
		return writeIDsOnce(t, "The primary key of a partition or child table covers only its own rows")
	}
	return step(SQL, "ALTER TABLE %s ADD PRIMARY KEY (%s)", t.Quoted(), pgquote.Idents(key...))
}

// writeIDsOnce returns the advice for an outbox that is not to be altered. whyNoKey is a sentence, or "".
func writeIDsOnce(t *outboxsql.Table, whyNoKey string) Step {
	advice := "make sure that the application writes each value of column " + t.IDName() + " once"
	if whyNoKey != "" {
		advice += ". " + whyNoKey
	}
	return step(Do, "%s", advice)
}

// partitioning describes the partitions and child tables of a table, at all levels. It is empty if there are none.
type partitioning struct {
	columns                      []string // of all partition keys, sorted
	byExpression                 bool
	hasForeignPart, hasKeyedPart bool
}

func readPartitioning(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) (p partitioning, err error) {
	query := `SELECT coalesce(array_agg(DISTINCT a.attname::text) FILTER (WHERE a.attname IS NOT NULL), '{}'),
			bool_or(p.partexprs IS NOT NULL), bool_or(part.relkind = 'f'),
			bool_or(EXISTS (SELECT FROM pg_index WHERE indrelid = part.oid AND indisprimary))
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		CROSS JOIN LATERAL (` + pgcatalog.Parts("c.oid") + `) AS tree (id) JOIN pg_class part ON part.oid = tree.id
		LEFT JOIN pg_partitioned_table p ON p.partrelid = part.oid
		LEFT JOIN pg_attribute a ON a.attrelid = p.partrelid AND a.attnum = ANY (p.partattrs)
		WHERE n.nspname = $1 AND c.relname = $2`
	schema, name, _ := strings.Cut(t.Name, ".")
	err = sql.QueryRow(ctx, query, schema, name).Scan(&p.columns, &p.byExpression, &p.hasForeignPart, &p.hasKeyedPart)
	return p, err
}
