package catalog

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Preparation is what a table lacks, apart from its publication. It makes the choices of the script of tidegate init --sql.
type Preparation struct {
	Shape *changes.Shape
	// Identities holds the statements that give the table and its partitions their replica identity. Each needs a brief exclusive lock.
	Identities []string
	// Unfit means that the table is refused without Identities.
	Unfit bool
	// Unidentified means that without Identities, UPDATE and DELETE fail once the table is published.
	Unidentified bool
	Grants       []privilege.Grant
}

// Wanted is an entry of tables[], and its place in the source.
type Wanted struct {
	Table, Geometry string
	Columns, Key    []string
	Only            map[string][]string
	// Publication is that of the tables.
	Publication string
	// Followed means that the publication of features has the table too, or will have it.
	Followed bool
}

// Prepare returns what a table lacks, and changes nothing. If neither an identity nor a grant can make the table fit, the error is a
// *slot.RefusedError.
func Prepare(ctx context.Context, sql *pgx.Conn, w Wanted) (*Preparation, error) {
	r, s, err := describe(ctx, sql, w.Table, w.Columns, w.Key, w.Geometry, w.Only, nil)
	if err != nil {
		return nil, err
	}

	p := &Preparation{Shape: s, Unfit: r.checkIdentity(s) != nil}
	p.Unidentified = slices.ContainsFunc(r.Parts, func(part Part) bool { return !part.Full && len(part.Identity) == 0 })
	if p.Identities, err = r.chooseIdentities(ctx, sql, s, w); err != nil {
		return nil, err
	}
	p.Grants, err = r.missingGrants(ctx, sql, s)
	return p, err
}

// chooseIdentities returns the statements for the parts whose identity has to change. It leaves r as the table is after them.
func (r *Relation) chooseIdentities(ctx context.Context, sql *pgx.Conn, s *changes.Shape, w Wanted) (statements []string, err error) {
	var indexes map[uint32]keyIndex
	if r.keySuffices(s) {
		if indexes, err = r.readKeyIndexes(ctx, sql, s.KeyNames(), w.Publication); err != nil {
			return nil, err
		}
	}

	for i := range r.Parts {
		part := &r.Parts[i]
		index, hasIndex := indexes[part.OID]
		othersRelyOnIdentity := index.Shared || w.Followed
		switch {
		case part.Full, index.IsIdentity:
		case hasIndex && !othersRelyOnIdentity:
			statements = append(statements, "ALTER TABLE "+part.Name+" REPLICA IDENTITY "+index.clause())
			part.Identity = s.KeyNames()
		case r.NotFull == "":
			statements = append(statements, "ALTER TABLE "+part.Name+" REPLICA IDENTITY FULL")
			part.Full = true
		}
	}

	r.PrefersKey = false // a part that is still unfit cannot have its key as identity
	return statements, r.checkIdentity(s)
}

// keyIndex is the unique index that suits a part best as its replica identity.
type keyIndex struct {
	Part                uint32
	Name                string
	Primary, IsIdentity bool
	// Shared means that another publication sends the part's updates or deletes.
	Shared bool
}

func (i keyIndex) clause() string {
	if i.Primary {
		return "DEFAULT"
	}
	return "USING INDEX " + pgquote.Ident(i.Name)
}

// readKeyIndexes returns an index for each part that has one: its identity if that includes the key, or else one on exactly the key.
func (r *Relation) readKeyIndexes(ctx context.Context, sql *pgx.Conn, key []string, publication string) (map[uint32]keyIndex, error) {
	query := `SELECT DISTINCT ON (part.oid) part.oid, x.relname::text, indisprimary, is_identity,
		EXISTS (SELECT FROM pg_publication p WHERE pubname <> $3 AND (pubupdate OR pubdelete) AND ` + pgcatalog.Holds("p", "part.oid") + `)
		FROM pg_class part JOIN pg_index ON indrelid = part.oid JOIN pg_class x ON x.oid = indexrelid,
		LATERAL (SELECT CASE part.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident ELSE false END) AS now (is_identity)
		WHERE part.oid IN (` + PartsSQL("$1") + `) AND indisunique AND indimmediate AND indisvalid AND indpred IS NULL AND indexprs IS NULL
		AND (is_identity OR indnkeyatts = cardinality($2::text[]))
		AND $2 <@ ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = indrelid AND attnotnull AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]))
		ORDER BY part.oid, is_identity DESC, indisprimary DESC, x.relname`
	rows, _ := sql.Query(ctx, query, r.OID, key, publication) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[keyIndex])
	if err != nil {
		return nil, fmt.Errorf("read the keys of %s: %w", r.Name, err)
	}

	byPart := map[uint32]keyIndex{}
	for _, index := range all {
		byPart[index.Part] = index
	}
	return byPart, nil
}

// missingGrants returns what the role lacks to read the shape's columns, to use PostGIS, and to compare the values of the table's unique keys.
func (r *Relation) missingGrants(ctx context.Context, sql *pgx.Conn, s *changes.Shape) ([]privilege.Grant, error) {
	grants, err := privilege.MissingToRead(ctx, sql.PgConn(), r.Name, columnNames(s), privilege.ToRead(privilege.SpatialReferences)...)
	if err != nil {
		return nil, err
	}

	query := `SELECT DISTINCT coalesce(nullif(nspowner::regrole::text, 'pg_database_owner'), datdba::regrole::text),
		format('GRANT USAGE ON SCHEMA %I TO %I', nspname, current_user)
		FROM pg_index i, pg_attribute a, pg_type t, pg_type b, pg_opclass o, pg_namespace n, pg_database
		WHERE i.indrelid = $1 AND i.indisunique AND a.attrelid = $1 AND a.attnum = ANY (i.indkey) AND t.oid = a.atttypid
		AND b.oid = coalesce(nullif(t.typbasetype, 0), t.oid) AND o.oid = ANY (i.indclass) AND datname = current_database()
		AND n.oid IN (b.typnamespace, o.opcnamespace, ` + pgcompare.HiddenSchema("t.oid") + `) AND NOT has_schema_privilege(n.oid, 'USAGE') ORDER BY 1, 2`
	rows, _ := sql.Query(ctx, query, r.OID) // CollectRows returns the error
	forKeys, err := pgx.CollectRows(rows, pgx.RowToStructByPos[privilege.Grant])
	if err != nil {
		return nil, fmt.Errorf("read the types of the keys of %s: %w", r.Name, err)
	}
	for _, grant := range forKeys {
		if !slices.Contains(grants, grant) {
			grants = append(grants, grant)
		}
	}
	return grants, nil
}
