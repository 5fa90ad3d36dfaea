package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
)

// Relation is what the catalog says about a table whose changes are to be published.
type Relation struct {
	// Name has the form schema.table.
	Name    string
	OID     uint32
	Columns []Attribute
	// Keys begins with the primary key, if there is one.
	Keys []UniqueKey
	// Parts holds the table itself, and then its partitions.
	Parts []Part
	// Ancestors names the tables of which it is a partition, as schema.table.
	Ancestors []string
	// Children holds the quoted names of the tables that inherit from it.
	Children []string
	// Role is the quoted name of the current role.
	Role string
	// UsesSchema means that Role has USAGE on the table's schema, without which no column is of use, even if it is Readable.
	UsesSchema bool
	// Hidden means that row security applies to Role.
	Hidden bool
	// NotFull names what would make UPDATE fail under REPLICA IDENTITY FULL. See pgcatalog.NotFull.
	NotFull string
	// PrefersKey is set from PostgreSQL 18 on, where a virtual generated column makes UPDATE fail under REPLICA IDENTITY FULL.
	PrefersKey bool
	// Sharded is the result of pgcatalog.Sharded.
	Sharded bool
}

// Attribute is a column of a Relation.
type Attribute struct {
	Name              string
	Type              uint32
	NotNull, Readable bool
	// Unsent means that the column is generated, and this server cannot send it.
	Unsent bool
	// Spatial means that it is a geometry or a geography.
	Spatial bool
	// NoSRID means that it is a geometry whose type prescribes no SRID.
	NoSRID bool
	// ClosedSchema is the quoted schema of its type or of that type's operators, if the role may not use that schema.
	ClosedSchema string
}

// UniqueKey is a unique index on plain columns that covers all rows.
type UniqueKey struct {
	Columns             []string
	Primary, Deferrable bool
	// Recollated means that the index tells values apart that the collation of their column calls equal.
	Recollated bool
}

// Part is a table or one of its partitions.
type Part struct {
	OID uint32
	// Name is quoted, and includes the schema.
	Name string
	// Kind is pg_class.relkind.
	Kind           string
	Unlogged, Full bool
	// Identity lists the columns of the replica identity, unless that is Full.
	Identity []string
	// Empty means that it is a partition without rows, so it need not be fit yet. Only ReadShape finds that out.
	Empty bool
	// Small means that it may be empty according to the statistics.
	Small bool
}

// The values of Part.Kind that can be published.
const (
	kindTable       = "r"
	kindPartitioned = "p"
)

// isEmptyLeaf reports whether p is a partition that can hold rows itself, but has none yet.
func (p Part) isEmptyLeaf() bool { return p.Empty && p.Kind == kindTable }

func (r *Relation) isPartitioned() bool { return r.Parts[0].Kind == kindPartitioned }

// PartsSQL returns a query for the OIDs of a table and its partitions. oid is an expression. Unlike pg_partition_tree, it takes no lock.
func PartsSQL(oid string) string { return pgcatalog.Parts(oid) }

// ReadRelation describes a table from the catalog, which needs no privilege on it. The error may be outboxsql.ErrMissing.
func ReadRelation(ctx context.Context, q outboxsql.Querier, name string) (*Relation, error) {
	const indexed = `array(SELECT attname FROM unnest(i.indkey) WITH ORDINALITY k(num, n)
		JOIN pg_attribute ON attrelid = i.indrelid AND attnum = k.num WHERE k.n <= i.indnkeyatts ORDER BY k.n)`
	query := `SELECT c.oid, quote_ident(current_user), has_schema_privilege(n.oid, 'USAGE'), row_security_active(c.oid), coalesce(` + pgcatalog.NotFull("c.oid") + `, ''),
		(SELECT json_agg(json_build_object('Name', attname, 'Type', atttypid::int8, 'NotNull', attnotnull,
			'Readable', has_column_privilege(c.oid, attnum, 'SELECT'),
			'Unsent', attgenerated = 'v' OR attgenerated = 's' AND current_setting('server_version_num')::int < 180000,
			'ClosedSchema', (SELECT min(used::regnamespace::text) FROM pg_type b, unnest(ARRAY[b.typnamespace, ` + pgcompare.HiddenSchema("t.oid") + `]) used
				WHERE b.oid = coalesce(nullif(t.typbasetype, 0), t.oid) AND t.oid >= 16384 AND NOT has_schema_privilege(used, 'USAGE')),
			'Spatial', proname IN ('geometry_out', 'geography_out'),
			'NoSRID', proname = 'geometry_out' AND greatest(atttypmod, typtypmod, 0) >> 8 = 0) ORDER BY attnum)
			FROM pg_attribute JOIN pg_type t ON t.oid = atttypid JOIN pg_proc p ON p.oid = typoutput WHERE attrelid = c.oid AND attnum > 0),
		(SELECT json_agg(json_build_object('Columns', ` + indexed + `, 'Primary', indisprimary, 'Deferrable', NOT indimmediate,
			'Recollated', EXISTS (SELECT FROM unnest(i.indkey::int2[], i.indcollation::oid[]) k(num, used) JOIN pg_attribute ON attrelid = i.indrelid AND attnum = k.num
				JOIN pg_collation l ON l.oid = attcollation WHERE NOT l.collisdeterministic AND k.used <> l.oid))
			ORDER BY indisprimary DESC, indexrelid)
			FROM pg_index i WHERE indrelid = c.oid AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL),
		(SELECT json_agg(json_build_object('Name', format('%s.%I', p.relnamespace::regnamespace, p.relname), 'Kind', p.relkind,
			'OID', p.oid::int8, 'Unlogged', p.relpersistence <> 'p', 'Full', p.relreplident = 'f', 'Small', p.relpages = 0,
			'Identity', (SELECT ` + indexed + ` FROM pg_index i WHERE indrelid = p.oid AND indisvalid AND indimmediate
				AND CASE p.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END)) ORDER BY p.oid <> c.oid, p.oid)
			FROM pg_class p WHERE p.oid IN (` + PartsSQL("c.oid") + `)),
		array(SELECT s.nspname || '.' || p.relname FROM pg_class p JOIN pg_namespace s ON s.oid = p.relnamespace
			WHERE p.oid <> c.oid AND p.oid IN (SELECT pg_partition_ancestors(c.oid))),
		array(SELECT format('%s.%I', p.relnamespace::regnamespace, p.relname) FROM pg_inherits JOIN pg_class p ON p.oid = inhrelid
			WHERE inhparent = c.oid AND NOT p.relispartition),
		current_setting('server_version_num')::int >= 180000, ` + pgcatalog.Sharded("c.oid") + `
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = $1 AND c.relname = $2`

	schema, table, _ := strings.Cut(name, ".")
	r := &Relation{Name: name}
	err := q.QueryRow(ctx, query, schema, table).Scan(&r.OID, &r.Role, &r.UsesSchema, &r.Hidden, &r.NotFull, &r.Columns, &r.Keys, &r.Parts, &r.Ancestors,
		&r.Children, &r.PrefersKey, &r.Sharded)
	if errors.Is(err, pgx.ErrNoRows) {
		err = outboxsql.ErrMissing
	}
	if err != nil {
		return nil, fmt.Errorf("describe table %s: %w", name, err)
	}
	return r, nil
}

// Column returns the column of that name. Its Name is "" if there is none.
func (r *Relation) Column(name string) Attribute {
	if i := slices.IndexFunc(r.Columns, func(a Attribute) bool { return a.Name == name }); i >= 0 {
		return r.Columns[i]
	}
	return Attribute{}
}

// Names returns the names of the columns for which keep is true.
func (r *Relation) Names(keep func(Attribute) bool) (names []string) {
	for _, a := range r.Columns {
		if keep(a) {
			names = append(names, a.Name)
		}
	}
	return names
}

// Geometries returns the names of the geometry and geography columns.
func (r *Relation) Geometries() []string { return r.Names(func(a Attribute) bool { return a.Spatial }) }
