package catalog

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Membership is how the tables' publication holds a table.
type Membership struct {
	Signature changes.Signature
	// Seen says why the publication does not send every change under the table's name, and Fix is the SQL or the advice for that. Both are empty if it
	// does.
	Seen, Fix string
	// Remedy says what kind of thing Fix is.
	Remedy Remedy
	// Absent means that Fix only creates or extends the publication.
	Absent bool
	// Overwrites means that Fix replaces settings on which another reader of the publication may rely.
	Overwrites bool
}

// Remedy is a kind of fix for a publication.
type Remedy int

// The remedies.
const (
	Advice Remedy = iota // words for a person, or no fix at all
	Create               // a statement that creates the publication
	Alter                // statements that change it
)

// membershipSQL takes no lock on the table, unlike pg_publication_tables. A table that is published without being named can be unlogged for
// a time, which only its file shows. A partition that was detached for a time has a new row in pg_inherits.
var membershipSQL = `
WITH RECURSIVE roots AS (
	SELECT $1::oid AS oid UNION SELECT inhparent FROM roots JOIN pg_class c USING (oid) JOIN pg_inherits ON inhrelid = c.oid AND c.relispartition
), parts(oid) AS (%s), covers AS (
	SELECT p.pubname, p.pubviaroot, c.oid AS rel, x.* FROM pg_publication p, roots JOIN pg_class c USING (oid), LATERAL (
		SELECT r.oid || '/' || r.xmin::text AS version, true AS named, coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL AS partial
		  FROM pg_publication_rel r WHERE prpubid = p.oid AND prrelid = c.oid AND NOT p.puballtables
		UNION ALL SELECT 'all', false, false WHERE p.puballtables AND NOT %s %s) x
	 WHERE p.pubname = $2 OR p.pubname = ANY ($3)
), own AS (SELECT * FROM covers WHERE pubname = $2
), blank AS (
	SELECT FROM pg_publication p WHERE pubname = $2 AND ` + pgcatalog.Generated("p") + ` = 'n' AND NOT puballtables
	   AND pubinsert AND pubupdate AND pubdelete AND pubtruncate AND pubviaroot
	   AND NOT EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid) AND NOT EXISTS (` + pgcatalog.Schemas("p") + `)
), columns AS (SELECT attname, attnum, atttypid, xmin AS version FROM pg_attribute WHERE attrelid = $1 AND attname = ANY ($4)
), ` + nestedTypes("SELECT atttypid FROM columns") + `,
labels AS (SELECT min(oid) AS first, xmin::text || '*' || count(*) || ' ' AS version FROM pg_enum WHERE enumtypid IN (SELECT oid FROM types) GROUP BY xmin::text)
SELECT p.oid IS NOT NULL, EXISTS (TABLE blank), EXISTS (SELECT FROM own), EXISTS (SELECT FROM own WHERE partial),
       (p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate AND (p.pubviaroot OR c.relkind <> 'p')
        AND (to_jsonb(p) ->> 'pubgencols' IS DISTINCT FROM 'n' OR NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = $1 AND attgenerated = 's'))) IS TRUE,
       coalesce((SELECT min(rel::regclass::text) FROM covers WHERE rel <> $1 AND pubviaroot), ''),
       concat_ws(' ', c.oid, p.oid, p.xmin, (SELECT string_agg(version, ' ' ORDER BY version) FROM own)),
       coalesce((SELECT string_agg(concat_ws('/', oid, relfilenode, i.xmin), ' ' ORDER BY oid)
                   FROM parts JOIN pg_class USING (oid) LEFT JOIN pg_inherits i ON inhrelid = oid AND relispartition
                  WHERE oid <> $1 OR NOT EXISTS (SELECT FROM own WHERE named AND rel = $1)), ''),
       CASE WHEN NOT EXISTS (SELECT FROM own WHERE named AND rel = $1) THEN coalesce(c.relfilenode, 0) ELSE 0 END,
       coalesce((SELECT min(o.pubname::text) FROM pg_publication o WHERE o.pubname = ANY ($3) AND %s), ''),
       coalesce(a.numbers, ''), coalesce(a.versions, ''), coalesce(c.relfilenode, 0),
       coalesce((SELECT string_agg(version, '' ORDER BY first) FROM labels), ''), coalesce(` + typeLayouts + `, '')
  FROM (SELECT string_agg(attnum::text, ' ' ORDER BY attname) AS numbers, string_agg(version::text, ' ' ORDER BY attname) AS versions FROM columns) a
  LEFT JOIN pg_class c ON c.oid = $1 LEFT JOIN pg_publication p ON p.pubname = $2`

const membershipBySchema = `UNION ALL SELECT n.oid::text, false, false FROM pg_publication_namespace n WHERE pnpubid = p.oid AND pnnspid = c.relnamespace`

// ReadMembership reads from the catalog how a publication holds a table. others are the slot's other publications.
// A problem with the publication is no error: it is in m.Seen. The caller sets Geometry and Routing of the signature.
func ReadMembership(ctx context.Context, sql *pgx.Conn, shape *changes.Shape, publication string, others ...string) (m Membership, err error) {
	major := outboxsql.Major(sql)
	bySchema := ""
	if major >= 15 {
		bySchema = membershipBySchema
	}

	var (
		facts                           publicationFacts
		parts, numbers, versions, types string
		file                            uint32
	)
	query := fmt.Sprintf(membershipSQL, PartsSQL("$1"), pgcatalog.Excepted("p", "c.oid"), bySchema,
		pgcatalog.Disagrees("o", "$1", "coalesce((SELECT 's' FROM blank), "+pgcatalog.Generated("p")+", 's')"))
	err = sql.QueryRow(ctx, query, shape.OID, publication, others, columnNames(shape)).
		Scan(&facts.exists, &facts.blank, &facts.hasTable, &facts.partial, &facts.sendsAll, &facts.parent, &m.Signature.Member, &parts, &file,
			&facts.disagrees, &numbers, &versions, &m.Signature.File, &m.Signature.Labels, &types)
	if err == nil && !facts.hasTable {
		facts.endException, err = endException(ctx, sql, publication, shape.Name)
	}
	if err != nil {
		return m, fmt.Errorf("read publication of %s: %w", shape.Name, err)
	}

	// These digests are compared with those in the checkpoint. If their input changes, an upgrade copies every table again.
	columns := slices.Concat(shape.Columns, shape.Filtered())
	content, err := json.Marshal([]any{columns, shape.Key, shape.Published, shape.Geometry, shape.Full, parts, numbers})
	m.Signature.Content = digest(content)
	m.Signature.Columns = digest([]byte(versions))
	content, _ = json.Marshal([]any{columns, shape.Key, shape.Published, shape.Geometry, file, numbers}) //nolint:errchkjson // plain data
	m.Signature.Shape = digest(content)
	if types != "" {
		m.Signature.Types = digest([]byte(types))
	}

	m.findProblem(facts, publication, shape.Name, major)
	return m, err
}

// endException returns the statements that take a table out of a publication's EXCEPT clause, or "" if it is not there.
func endException(ctx context.Context, sql *pgx.Conn, publication, table string) (fix string, err error) {
	err = sql.QueryRow(ctx, pgcatalog.EndExceptions(), publication, []string{outboxsql.Quote(table)}).Scan(&fix)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	return fix, err
}

// publicationFacts is what the catalog says about a publication and one table.
type publicationFacts struct {
	exists, hasTable bool
	// blank means that the publication has no table yet, and lacks only publish_generated_columns, which is set with its first table.
	blank bool
	// partial means that the publication has a row filter or a column list for the table.
	partial bool
	// sendsAll means that the publication's options leave out no kind of change and no stored column.
	sendsAll bool
	// parent is the partitioned table under whose name the changes are sent, if there is one.
	parent string
	// disagrees names another publication of the slot that sends other columns of the table, if there is one.
	disagrees string
	// endException is the fix if the publication's EXCEPT clause leaves the table out.
	endException string
}

// findProblem records the first problem that the facts show, and its fix.
func (m *Membership) findProblem(facts publicationFacts, publication, table string, major int) {
	options := "publish = 'insert, update, delete, truncate', publish_via_partition_root = true"
	if major >= 18 {
		options += ", publish_generated_columns = stored"
	}
	pub := pgquote.Idents(publication)
	quoted := outboxsql.Quote(table)
	add := AddTableSQL(publication, table)
	if facts.blank {
		add = "ALTER PUBLICATION " + pub + " SET (publish_generated_columns = stored); " + add
	}

	wrongOptions := facts.exists && !facts.sendsAll && !facts.blank
	switch {
	case facts.parent != "":
		m.Seen = "its changes are sent as those of " + facts.parent
		m.Fix = "name that table in tables instead"
	case facts.disagrees != "" && !wrongOptions: // Correct options may end the disagreement, so they come first.
		m.Seen = disagreement(facts.disagrees, publication, "it")
		m.Fix = agree(facts.disagrees, major)
		m.Overwrites = true
	case !facts.exists:
		m.Seen = "publication " + publication + " does not exist"
		m.Fix = "CREATE PUBLICATION " + pub + " FOR TABLE ONLY " + quoted + " WITH (" + options + ")"
		m.Remedy = Create
		m.Absent = true
	case wrongOptions:
		m.Seen = "publication " + publication + " does not send all its changes"
		m.Fix = "ALTER PUBLICATION " + pub + " SET (" + options + ")"
		m.Remedy = Alter
		m.Overwrites = true
	case facts.endException != "":
		m.Seen = "the EXCEPT clause of publication " + publication + " leaves it out"
		m.Fix = facts.endException
		m.Remedy = Alter
		m.Overwrites = true
	case !facts.hasTable:
		m.Seen = "it is not in publication " + publication
		m.Fix = add
		m.Remedy = Alter
		m.Absent = true
	case facts.partial:
		m.Seen = "publication " + publication + " has a row filter or column list for it"
		m.Fix = "ALTER PUBLICATION " + pub + " DROP TABLE " + quoted + "; " + add
		m.Remedy = Alter
		m.Overwrites = true
	}
}

// AddTableSQL returns the statement that adds a table to the tables' publication.
func AddTableSQL(publication, table string) string {
	return "ALTER PUBLICATION " + pgquote.Ident(publication) + " ADD TABLE ONLY " + outboxsql.Quote(table)
}

func disagreement(other, publication, table string) string {
	return "publication " + other + " has " + table + " too, and with other generated or listed columns than " + publication + ": PostgreSQL then stops the slot"
}

// agree returns the fix for a disagreement.
func agree(other string, major int) string {
	fix := "take the table out of publication " + other
	if major >= 18 {
		fix += ", or give that publish_generated_columns = stored and no column list; after altering the outboxes' publication, run tidegate recover"
	}
	return fix
}

// ReadConflict returns why a slot cannot read a publication beside the others, with the fix, or "". The cause may be a table that is not
// configured.
func ReadConflict(ctx context.Context, sql *pgx.Conn, publication string, others ...string) (string, error) {
	var other, name string
	err := sql.QueryRow(ctx, `SELECT o.pubname, t.id::regclass::text FROM pg_publication p, LATERAL (`+pgcatalog.Streamed("p")+`) t, pg_publication o
		WHERE p.pubname = $1 AND o.pubname = ANY ($2) AND (`+pgcatalog.Disagrees("o", "t.id", pgcatalog.Generated("p"))+`
		   OR CASE WHEN `+pgcatalog.ListsColumns("p", "t.id")+` THEN `+pgcatalog.Holds("o", "t.id")+` END) LIMIT 1`, publication, others).Scan(&other, &name)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("compare publication %s with the slot's others: %w", publication, err)
	}
	return disagreement(other, publication, name) + "; to fix it: drop " + name + " from publication " + publication + ", or " + agree(other, outboxsql.Major(sql)), nil
}

func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}
