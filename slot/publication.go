package slot

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// EnsurePublication checks that the publication yields every insert into the tables, under the
// tables' own names. If it does not, the error is a *DriftError with the SQL that fixes it. A table
// that cannot be published at all is a *RefusedError. An existing publication is never altered.
//
// With create, a missing publication is created. No slot may exist then, because a slot cannot decode with a
// publication that is newer than its position. PostgreSQL 18 would leave out the rows in between without an error.
func EnsurePublication(ctx context.Context, conn *pgx.Conn, name string, tables []string, create bool) (created bool, err error) {
	created, err = ensureYield(ctx, conn, name, tables, inserts, false, CreatePublicationSQL(name, tables, false))
	if !errors.Is(err, ErrPublicationMissing) {
		return created, err
	}
	keyed, err := AreKeyed(ctx, conn, tables)
	if err != nil {
		return false, named("check the tables of publication "+name, classify(err, Config{Publication: name}))
	}
	return ensureYield(ctx, conn, name, tables, inserts, create, CreatePublicationSQL(name, tables, keyed))
}

// operations lists what a publication must send of its tables, in the syntax of CREATE PUBLICATION.
type operations string

const (
	inserts operations = "insert"
	merged  operations = "insert, update"
	changes operations = "insert, update, delete"
)

// ensureYield does the work of EnsurePublication and EnsureFeatures. sql creates the publication; without create it is only shown as the
// fix. publish is inserts for outboxes, which get two more checks. created can be true together with an error.
func ensureYield(ctx context.Context, conn *pgx.Conn, name string, tables []string, publish operations, create bool, sql string) (created bool, err error) {
	c := Config{Publication: name}
	if err := checkTables(ctx, conn, tables, publish == inserts); err != nil {
		return false, named("check the tables of publication "+name, classify(err, c))
	}
	err = checkPublication(ctx, conn, name, tables, publish, sql)
	if create && errors.Is(err, ErrPublicationMissing) {
		created, err = createPublication(ctx, conn, name, sql)
		if err == nil {
			err = checkPublication(ctx, conn, name, tables, publish, sql)
		}
	}
	if err != nil {
		return created, named("check publication "+name, classify(err, c))
	}
	return created, nil
}

// named adds the operation that failed to err, unless err's own text already names what was checked.
func named(doing string, err error) error {
	var typed hinted
	if errors.As(err, &typed) {
		return err
	}
	return fmt.Errorf("%s: %w", doing, err)
}

// ErrPublicationMissing is wrapped by the DriftError of a missing publication.
var ErrPublicationMissing = errors.New("no such publication")

// CreatePublicationSQL returns the statement that creates the publication. It publishes partitions under their root's name. It has updates
// only if the tables are keyed, because the application's updates would fail without a replica identity.
func CreatePublicationSQL(name string, tables []string, keyed bool) string {
	if keyed {
		return createSQL(name, tables, merged)
	}
	return createSQL(name, tables, inserts)
}

// KeyedSQL returns the condition that there are tables, and that each has a primary key as its replica identity. New partitions then get one
// too. A generated column does not count, because PostgreSQL 18 would not publish it. tables is an SQL expression: an array of OIDs.
func KeyedSQL(tables string) string {
	return `coalesce((SELECT bool_and(EXISTS (SELECT FROM pg_index i JOIN pg_class c ON c.oid = indrelid
        WHERE indrelid = t.id AND indisprimary AND indimmediate AND indisvalid AND relreplident = 'd'
          AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = t.id AND attnum = ANY (indkey) AND attgenerated <> '')))
      FROM unnest(` + tables + `) AS root, LATERAL (` + pgcatalog.Parts("root") + `) t), false)`
}

// BreaksUpdatesSQL returns the condition that the application's updates of a table, or of a new partition, would fail once a publication
// of inserts and updates has it. The arguments are SQL expressions: a text, and a regclass.
func BreaksUpdatesSQL(publication, table string) string {
	return `(EXISTS (SELECT FROM pg_publication WHERE pubname = ` + publication + ` AND pubupdate AND NOT pubdelete)
        AND NOT ` + KeyedSQL("ARRAY["+table+"]") + `
        AND EXISTS (SELECT FROM pg_class WHERE oid = ` + table + `
          AND (relkind = 'p' OR relhassubclass OR relreplident NOT IN ('f', 'i') OR ` + hasGenerated(table) + `)))`
}

// MayBeFullSQL returns the condition that REPLICA IDENTITY FULL keeps the updates of a table working. A new partition would not inherit it,
// and PostgreSQL 18 demands that generated columns are published. table is a regclass.
func MayBeFullSQL(table string) string {
	return `(EXISTS (SELECT FROM pg_class WHERE oid = ` + table + ` AND relkind = 'r' AND NOT relhassubclass)
        AND NOT ` + hasGenerated(table) + ` AND ` + pgcatalog.NotFull(table) + ` IS NULL)`
}

func hasGenerated(table string) string {
	return `EXISTS (SELECT FROM pg_attribute WHERE attrelid = ` + table + ` AND attgenerated <> '')`
}

// AreKeyed evaluates KeyedSQL.
func AreKeyed(ctx context.Context, conn *pgx.Conn, tables []string) (keyed bool, err error) {
	err = conn.QueryRow(ctx, "SELECT "+KeyedSQL("ARRAY("+pgcatalog.OIDsOf("$1::text[]")+")"), tables).Scan(&keyed)
	return keyed, err
}

func createSQL(name string, tables []string, publish operations) string {
	target := pgquote.Ident(name)
	if len(tables) > 0 {
		target += " FOR TABLE " + strings.Join(quoteTables(tables), ", ")
	}
	return fmt.Sprintf("CREATE PUBLICATION %s WITH (publish = '%s', publish_via_partition_root = true)", target, publish)
}

// createPublication runs sql. It returns false without an error if the publication exists by now, so the caller has to check it.
func createPublication(ctx context.Context, conn *pgx.Conn, name, sql string) (created bool, err error) {
	_, err = conn.Exec(ctx, sql)
	var pe *pgconn.PgError
	switch {
	case err == nil:
		return true, nil
	case !errors.As(err, &pe):
		return false, err
	case pe.Code == duplicateObject || pe.Code == uniqueViolation: // another instance has just created it
		return false, nil
	case pe.Code == insufficientPrivilege:
		return false, &RefusedError{
			Check: "publication " + name, Seen: pe.Message,
			Fix: "run the output of tidegate init --sql. Or the owner of the tables must run: " + sql, Err: err,
		}
	}
	return false, err
}

// checkPublication returns a *DriftError for the first reason why the publication does not send these operations for all rows of the
// tables. It changes nothing: create is the SQL that is shown as the fix for a missing publication. That error wraps ErrPublicationMissing.
func checkPublication(ctx context.Context, conn *pgx.Conn, name string, tables []string, publish operations, create string) error {
	// wider keeps the operations that the publication sends now, because another reader may need them.
	const query = `SELECT pubinsert AND (pubupdate AND pubdelete OR $2), pubviaroot, concat_ws(', ', 'insert',
		CASE WHEN pubupdate OR NOT $2 THEN 'update' END, CASE WHEN pubdelete OR NOT $2 THEN 'delete' END, CASE WHEN pubtruncate THEN 'truncate' END)
		FROM pg_publication WHERE pubname = $1`
	var sends, root bool
	var wider string
	err := conn.QueryRow(ctx, query, name, publish == inserts).Scan(&sends, &root, &wider)
	widen := fmt.Sprintf("ALTER PUBLICATION %s SET (publish = '%s')", pgquote.Ident(name), wider)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		fix := create
		if publish == inserts {
			fix += "; a slot that is older than the publication cannot use it"
		}
		return &DriftError{Object: "publication " + name, Seen: "it does not exist", Fix: fix, Err: ErrPublicationMissing}
	case err != nil:
		return err
	case !sends && publish == inserts:
		return &DriftError{Object: "publication " + name, Seen: "it does not publish inserts", Fix: widen, FixIsSQL: true}
	case !sends:
		return &DriftError{Object: "publication " + name, Seen: "it does not publish inserts, updates and deletes", Fix: widen, FixIsSQL: true}
	}

	published, err := publishedTables(ctx, conn, name)
	if err != nil {
		return err
	}
	for _, table := range tables {
		filtered, ok := published[table]
		switch {
		case !ok:
			if err := checkExcepted(ctx, conn, name, table, tables); err != nil {
				return err
			}
			return notPublished(ctx, conn, name, table, root)
		case filtered:
			return &DriftError{
				Object: "publication " + name, Seen: "it publishes only the rows of " + table + " with " + rowFilter(ctx, conn, name, table), Overwrites: true, FixIsSQL: true,
				Fix: fmt.Sprintf("ALTER PUBLICATION %s DROP TABLE %s; ALTER PUBLICATION %[1]s ADD TABLE %[2]s", pgquote.Ident(name), pgquote.Table(table)),
			}
		}
	}
	return nil
}

// checkExcepted returns a *DriftError if the publication's EXCEPT clause leaves a table out. Its fix serves all the tables.
func checkExcepted(ctx context.Context, conn *pgx.Conn, name, table string, tables []string) error {
	var fix string
	err := conn.QueryRow(ctx, pgcatalog.EndExceptions(), name, quoteTables([]string{table})).Scan(&fix)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err == nil {
		err = conn.QueryRow(ctx, pgcatalog.EndExceptions(), name, quoteTables(tables)).Scan(&fix)
	}
	if err != nil {
		return err
	}
	seen := "it does not publish " + table + ", because of its EXCEPT clause"
	return &DriftError{Object: "publication " + name, Seen: seen, Fix: fix, Overwrites: true, FixIsSQL: true, Excepted: true}
}

// notPublished returns a *DriftError that says why the publication does not yield a table under its own name. root is the publication's
// publish_via_partition_root. If the query fails, it returns that error, so the result is never nil.
func notPublished(ctx context.Context, conn *pgx.Conn, name, table string, root bool) error {
	const regclass = "$2::text::regclass"
	query := `SELECT ` + BreaksUpdatesSQL("$1", regclass) + `, ` + MayBeFullSQL(regclass) + `,
		c.relkind = 'p', EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
		WHERE p.pubname = $1 AND r.prrelid = c.oid),
		ARRAY(SELECT (pg_identify_object('pg_class'::regclass, r.prrelid, 0)).identity FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
			WHERE p.pubname = $1 AND r.prrelid <> c.oid AND r.prrelid IN (SELECT relid FROM pg_partition_ancestors(c.oid)))
		FROM pg_class c WHERE c.oid = $2::text::regclass`
	var breaksUpdates, mayBeFull, partitioned, held bool
	var parents []string
	if err := conn.QueryRow(ctx, query, name, pgquote.Table(table)).Scan(&breaksUpdates, &mayBeFull, &partitioned, &held, &parents); err != nil {
		return err
	}

	var fixes []string
	if !held {
		fixes = append(fixes, fmt.Sprintf("ALTER PUBLICATION %s ADD TABLE %s", pgquote.Ident(name), pgquote.Table(table)))
	}
	if partitioned && !root {
		fixes = append(fixes, fmt.Sprintf("ALTER PUBLICATION %s SET (publish_via_partition_root = true)", pgquote.Ident(name)))
	}
	if root && len(parents) > 0 {
		fixes = append(fixes, fmt.Sprintf("ALTER PUBLICATION %s DROP TABLE %s", pgquote.Ident(name), strings.Join(parents, ", ")))
	}
	if len(fixes) == 0 { // its parent is published with a whole schema
		fixes = append(fixes, fmt.Sprintf("ALTER PUBLICATION %s SET (publish_via_partition_root = false)", pgquote.Ident(name)))
	}

	e := &DriftError{Object: "publication " + name, Seen: "it does not publish " + table, Fix: strings.Join(fixes, "; "), FixIsSQL: true}
	addingSuffices := !held && len(fixes) == 1
	if !addingSuffices {
		e.Overwrites = true
		e.Seen += " under that name"
	}
	switch {
	case held || !breaksUpdates:
	case mayBeFull:
		e.Fix = "ALTER TABLE " + pgquote.Table(table) + " REPLICA IDENTITY FULL; " + e.Fix
	default:
		e.Overwrites = true
		e.Fix = fmt.Sprintf("ALTER PUBLICATION %s SET (publish = '%s'); %s", pgquote.Ident(name), inserts, e.Fix)
	}
	return e
}

// publishedTables returns the published tables by the name that the stream uses, and whether a row filter applies to each. PostgreSQL ignores the
// filter of a table whose whole schema is published too.
func publishedTables(ctx context.Context, conn *pgx.Conn, name string) (map[string]bool, error) {
	query := `SELECT n.nspname || '.' || c.relname,
			EXISTS (SELECT FROM pg_publication_rel r WHERE prpubid = p.oid AND prrelid = c.oid AND to_jsonb(r) ->> 'prqual' IS NOT NULL)
			AND n.oid NOT IN (` + pgcatalog.Schemas("p") + `)
		FROM pg_publication p, LATERAL (` + pgcatalog.Streamed("p") + `) t, pg_class c, pg_namespace n
		WHERE p.pubname = $1 AND c.oid = t.id AND n.oid = c.relnamespace`
	rows, err := conn.Query(ctx, query, name)
	if err != nil {
		return nil, err
	}
	published := map[string]bool{}
	var table string
	var filtered bool
	_, err = pgx.ForEachRow(rows, []any{&table, &filtered}, func() error {
		published[table] = filtered
		return nil
	})
	return published, err
}

// rowFilter returns a table's row filter, for the text of an error. PostgreSQL locks the table to print it. Drift must be reported during a
// migration too, so the query hardly waits, and the result is then a phrase.
func rowFilter(ctx context.Context, conn *pgx.Conn, publication, table string) string {
	const query = `SELECT CASE WHEN set_config('lock_timeout', '100ms', true) <> '' THEN pg_get_expr(r.prqual, r.prrelid) END
		FROM (SELECT $2::text AS name) AS named, pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid
		WHERE p.pubname = $1 AND r.prrelid = (` + pgcatalog.OIDOfNamed + `)`
	var filter string
	if err := conn.QueryRow(ctx, query, publication, table).Scan(&filter); err != nil {
		return "a row filter"
	}
	return filter
}
