package slot

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// EnsureFeatures is EnsurePublication for c.Features, a publication that must yield updates and deletes
// as well as inserts. If PostgreSQL would not send one of the columns, the error is a *RefusedError.
//
// Such a publication can break the application, because PostgreSQL rejects updates and deletes of a published table whose rows
// it cannot identify. So a table or partition without a replica identity is a *RefusedError, and the publication is not created.
func EnsureFeatures(ctx context.Context, conn *pgx.Conn, c Config, create bool) (created bool, err error) {
	if err := checkIdentities(ctx, conn, c.Features, c.FeatureTables); err != nil {
		return false, named("check replica identities for publication "+c.Features, classify(err, Config{Publication: c.Features}))
	}
	stored, err := checkGenerated(ctx, conn, c)
	if err != nil {
		return false, named("check generated columns for publication "+c.Features, classify(err, Config{Publication: c.Features}))
	}
	if err := checkSent(ctx, conn, c, stored); err != nil {
		return false, named("check columns for publication "+c.Features, classify(err, Config{Publication: c.Features}))
	}
	sql := CreateFeaturesSQL(c.Features, c.FeatureTables)
	if stored {
		sql = strings.TrimSuffix(sql, ")") + ", " + sendStored + ")"
	}
	return ensureYield(ctx, conn, c.Features, c.FeatureTables, changes, create, sql)
}

const sendStored = "publish_generated_columns = stored"

// checkGenerated refuses generated columns that would stop the application's updates, or the slot. It reports whether the publication
// sends stored generated columns, or is to be created so.
func checkGenerated(ctx context.Context, conn *pgx.Conn, c Config) (stored bool, err error) {
	if majorVersion(conn.PgConn()) < 18 {
		return false, nil
	}

	query := `WITH parts AS (SELECT t.id FROM unnest($3::text[]) name, LATERAL (` + pgcatalog.Parts("to_regclass(name)") + `) t
	), own AS (SELECT coalesce((SELECT ` + pgcatalog.Generated("p") + ` FROM pg_publication p WHERE pubname = $1), ` +
		pgcatalog.FeaturesGenerated("$2", "TABLE parts") + `) AS generated
	), unfit AS (
		SELECT id::regclass::text AS name, ` + pgcatalog.Unidentified("parts.id", "own.generated") + ` AS unsent, ` + pgcatalog.Unidentified("parts.id", "'s'") + ` AS virtual,
		       EXISTS (SELECT FROM pg_publication o WHERE pubname = $2 AND ` + pgcatalog.Disagrees("o", "parts.id", "own.generated") + `) AS disagrees
		  FROM parts, own)
	SELECT generated = 's', coalesce(name, ''), coalesce(unsent, ''), coalesce(virtual, ''), ` + pgcatalog.FeaturesGenerated("$2", "TABLE parts") + ` = 'n'
	  FROM own LEFT JOIN unfit ON unsent IS NOT NULL OR disagrees ORDER BY name LIMIT 1`
	var (
		table, unsent, virtual string
		shared                 bool
	)
	if err := conn.QueryRow(ctx, query, c.Features, c.Publication, quoteTables(c.FeatureTables)).Scan(&stored, &table, &unsent, &virtual, &shared); err != nil || table == "" {
		return stored, err
	}

	const fails = " is part of its replica identity, and publication %s does not send it: the application's UPDATE and DELETE fail"
	e := refuseTable(table, "", "set geometry: lookup for its outbox, and drop the table from publication "+c.Features)
	switch {
	case virtual != "":
		e.Seen = "its virtual column " + virtual + fmt.Sprintf(fails, c.Features)
		e.Fix = "make the column STORED, or " + e.Fix
	case unsent == "":
		e.Seen = "publications " + c.Publication + " and " + c.Features + " send different columns of it, which stops the slot"
		e.Fix = "give both the same publish_generated_columns and no column list, or " + e.Fix
	case shared:
		e.Seen = "its generated column " + unsent + fmt.Sprintf(fails, c.Features)
		e.Fix = "set " + sendStored + " for both publications " + c.Publication + " and " + c.Features + ", or " + e.Fix
	default:
		e.Seen = "its generated column " + unsent + fmt.Sprintf(fails, c.Features)
		e.Fix = "ALTER PUBLICATION " + pgquote.Ident(c.Features) + " SET (" + sendStored + ")"
		e.FixIsSQL = true
	}
	return stored, e
}

func quoteTables(tables []string) []string {
	quoted := make([]string, len(tables))
	for i, table := range tables {
		quoted[i] = pgquote.Table(table)
	}
	return quoted
}

// checkSent refuses generated columns, because the stream does not contain them. The exception is a
// stored column from PostgreSQL 18 on, if the publication includes those.
func checkSent(ctx context.Context, conn *pgx.Conn, c Config, stored bool) error {
	var tables, columns []string
	for _, table := range c.FeatureTables {
		for _, column := range c.FeatureColumns[table] {
			tables, columns = append(tables, table), append(columns, column)
		}
	}

	const query = `SELECT named.name, attname FROM unnest($1::text[], $2::text[]) AS named (name, wanted)
		JOIN pg_attribute ON attrelid = (` + pgcatalog.OIDOfNamed + `) AND attname = named.wanted::name
		WHERE attgenerated <> '' AND NOT (attgenerated = 's' AND $3) ORDER BY array_position($1, named.name), attnum LIMIT 1`
	var table, column string
	err := conn.QueryRow(ctx, query, tables, columns, stored).Scan(&table, &column)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil
	case err != nil:
		return err
	}
	return refuseTable(table, "its column "+column+" is generated: PostgreSQL does not send it with the row's changes",
		"set geometry: lookup for its outbox; PostgreSQL 18 and later send a stored generated column if publication "+c.Features+
			" has publish_generated_columns = stored")
}

// CreateFeaturesSQL returns the statement that creates the publication that EnsureFeatures checks. On PostgreSQL 18 and later, a table
// with a generated column also needs publish_generated_columns = stored.
func CreateFeaturesSQL(name string, tables []string) string { return createSQL(name, tables, changes) }

// UnidentifiedSQL returns a query for the tables whose updates and deletes fail because of the publication,
// or would fail. It covers the tables in the publication and those to be added, and reports for each whether
// a column list is the reason. Both arguments are SQL expressions: a text, and a text[] of quoted names.
func UnidentifiedSQL(publication, tables string) string {
	return strings.NewReplacer("{publication}", publication, "{tables}", tables).Replace(`
WITH parts(oid) AS (
  SELECT t.id FROM pg_publication p, LATERAL (` + pgcatalog.Held("p") + `) t WHERE pubname = {publication}
  UNION SELECT t.id FROM unnest({tables}) AS name, LATERAL (` + pgcatalog.Parts("to_regclass(name)") + `) t
)
SELECT n.nspname || '.' || c.relname AS name, to_jsonb(r) ->> 'prattrs' IS NOT NULL AS listed
  FROM parts JOIN pg_class c USING (oid) JOIN pg_namespace n ON n.oid = c.relnamespace
  LEFT JOIN pg_publication_rel r ON r.prrelid = c.oid AND r.prpubid = (SELECT oid FROM pg_publication WHERE pubname = {publication})
 WHERE to_jsonb(r) ->> 'prattrs' IS NOT NULL
    OR c.relkind = 'r' AND c.relreplident <> 'f' AND NOT EXISTS (
       SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
          AND (c.relreplident = 'd' AND i.indisprimary OR c.relreplident = 'i' AND i.indisreplident))
 ORDER BY 1`)
}

// checkIdentities returns an error for the first table of UnidentifiedSQL: a *DriftError for a column list, and a *RefusedError for a
// missing replica identity. name is the publication, which need not exist.
func checkIdentities(ctx context.Context, conn *pgx.Conn, name string, tables []string) error {
	var table string
	var listed bool
	err := conn.QueryRow(ctx, UnidentifiedSQL("$1::text", "$2::text[]"), name, quoteTables(tables)).Scan(&table, &listed)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil
	case err != nil:
		return err
	case listed:
		return &DriftError{
			Object: "publication " + name, Seen: "it has a column list for " + table + ", which can make the application's UPDATE and DELETE fail",
			Overwrites: true, FixIsSQL: true,
			Fix: fmt.Sprintf("ALTER PUBLICATION %s DROP TABLE %s; ALTER PUBLICATION %[1]s ADD TABLE %[2]s", pgquote.Ident(name), pgquote.Table(table)),
		}
	}
	seen := "it has no replica identity: in publication " + name + ", the application's UPDATE and DELETE fail"
	fix := fmt.Sprintf("add a primary key, or ALTER TABLE %s REPLICA IDENTITY FULL, which writes the old row to the WAL with every change; "+
		"if the table is already published and no other program reads it there, ALTER PUBLICATION %s DROP TABLE … unblocks the application until then", pgquote.Table(table), pgquote.Ident(name))
	e := refuseTable(table, seen, fix)
	e.NoReplicaIdentity = true
	return e
}
