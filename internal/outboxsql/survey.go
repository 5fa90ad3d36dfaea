package outboxsql

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Surveyed is what a watcher must know of a table before it reads any row. Like a description, it serves one round.
// It is zero for a table that does not exist, so such a table may not be read, and no boundary applies to it.
type Surveyed struct {
	// Database and Table are OIDs.
	Database, Table uint32
	// MayRead is the result of the function MayRead.
	MayRead bool
	// HasParts means that it has partitions, or that other tables inherit from it. Without any, it has no Attachments.
	HasParts bool
}

// Survey reads the catalog for many tables in one query, which needs no privilege and no lock. The result is by their names.
func Survey(ctx context.Context, q Querier, tables []string) (map[string]Surveyed, error) {
	const query = `SELECT named.name, (SELECT oid FROM pg_database WHERE datname = current_database()), t.oid, coalesce(` + mayReadSQL + `, false),
		EXISTS (SELECT FROM pg_inherits WHERE inhparent = t.oid)
		FROM unnest($1::text[]) AS named (name) JOIN pg_class t ON t.oid = (` + pgcatalog.OIDOfNamed + ")"
	var (
		name string
		one  Surveyed
	)
	all := make(map[string]Surveyed, len(tables))
	rows, _ := q.Query(ctx, query, tables) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&name, &one.Database, &one.Table, &one.MayRead, &one.HasParts}, func() error {
		all[name] = one
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read privileges on %s: %w", units.NameOrNumber(tables), err)
	}
	return all, nil
}

// FullIndexesOfAll reads the indexes without a condition of many tables in one query, which needs no privilege and no lock. The result is by the
// names of the tables.
func FullIndexesOfAll(ctx context.Context, q Querier, tables []string) (map[string]Indexes, error) {
	const query = `SELECT named.name, ` + indexColumnsSQL + `
		FROM unnest($1::text[]) AS named (name) JOIN pg_index i ON i.indrelid = (` + pgcatalog.OIDOfNamed + `) ` + indexJoinsSQL + `
		WHERE i.indisvalid AND i.indpred IS NULL ORDER BY i.indexrelid`
	var (
		name string
		one  Index
	)
	all := make(map[string]Indexes, len(tables))
	rows, _ := q.Query(ctx, query, tables) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&name, &one.oid, &one.Column, &one.Method, &one.NullsFirst}, func() error {
		all[name] = append(all[name], one)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read indexes of %s: %w", units.NameOrNumber(tables), err)
	}
	return all, nil
}

// BytesQuery returns a query for Activity.Bytes. It waits for a lock on the table, so one statement must not ask that of several.
func BytesQuery(table string) string {
	return "SELECT " + bytesSQL + " FROM (" + pgcatalog.Parts(Literal(Quote(table))+"::regclass") + ") AS part"
}
