package detect

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
)

// relation is an ordinary or partitioned table.
type relation struct {
	Name             string // schema.table
	Unlogged         bool
	HasRows          bool     // by the statistics
	Predicates       string   // the conditions of its partial indexes, one a line
	Parents          []string // the tables from which it inherits
	streamed, polled bool     // see Find
	readErr          error    // of the first failed read of its rows; all later samples are then empty
	columns          []*column
	capturedTo       string // the outbox of features that its capture triggers write
	capturedVersion  string // the version column that they read
}

// column is a column of a table.
type column struct {
	Name      string
	TypeOID   uint32 // for a domain, its base type
	Type      string
	Counted   bool // an identity column, or filled from a sequence by default
	Unique    bool // by itself: the column has a primary key or unique index of its own
	KeyPart   int  // position in a primary key of several columns, from 1; 0: none
	Array     bool
	Spatial   bool
	RefersTo  string // the table that a foreign key of this column alone refers to
	NotNull   bool
	Generated bool
	Default   string   // an SQL expression; "" without one, and GENERATED for a generated column
	Checks    string   // the CHECK constraints of this column alone, and of its domain
	Labels    []string // of an enum
	folded    string   // fold(Name): lower case, without separators
}

// name returns the column's name, or "" for nil.
func (c *column) name() string {
	if c == nil {
		return ""
	}
	return c.Name
}

func (c *column) isText() bool {
	return c.Labels != nil || slices.Contains([]string{"text", "varchar", "bpchar", "citext"}, c.Type)
}

func (c *column) isBool() bool    { return c.Type == "bool" }
func (c *column) isJSON() bool    { return c.Type == "json" || c.Type == "jsonb" }
func (c *column) isTime() bool    { return c.Type == "timestamp" || c.Type == "timestamptz" }
func (c *column) isCounter() bool { return c.isInteger() && c.Counted }
func (c *column) isDocument() bool {
	freeText := c.isText() && c.Labels == nil
	return freeText || slices.Contains([]string{"json", "jsonb", "bytea", "xml"}, c.Type)
}

// startsUnset reports whether the column allows NULL, and has no default.
func (c *column) startsUnset() bool { return !c.NotNull && c.Default == "" }

// isUnsetTime reports whether the column is a time that a new row can lack.
func (c *column) isUnsetTime() bool { return c.isTime() && c.startsUnset() }

// isSwitch reports whether the column is either set or not: it is a boolean, or a time that a new row can lack.
func (c *column) isSwitch() bool { return c.isBool() || c.isUnsetTime() }

// isKey reports whether the column's type can name something.
func (c *column) isKey() bool {
	return c.isText() || c.isInteger() || slices.Contains([]string{"uuid", "numeric"}, c.Type)
}

func (c *column) isInteger() bool {
	return c.TypeOID == pgtype.Int8OID || c.TypeOID == pgtype.Int4OID || c.TypeOID == pgtype.Int2OID
}

// isReadable reports whether no attempt to read the rows has failed.
func (r *relation) isReadable() bool { return r.readErr == nil }

func (r *relation) column(name string) *column {
	i := slices.IndexFunc(r.columns, func(c *column) bool { return c.Name == name })
	if i < 0 || name == "" {
		return nil
	}
	return r.columns[i]
}

// first returns the first of the names that is a column of the table in any case style, as the table spells it; "" if none is.
func (r *relation) first(names ...string) string {
	for _, name := range names {
		if r.column(name) != nil {
			return name
		}
		if c := r.called(fold(name)); c != nil {
			return c.Name
		}
	}
	return ""
}

// key returns the columns of a primary key that has several, in its order.
func (r *relation) key() (names []string) {
	for place := 1; ; place++ {
		i := slices.IndexFunc(r.columns, func(c *column) bool { return c.KeyPart == place })
		if i < 0 {
			return names
		}
		names = append(names, r.columns[i].Name)
	}
}

// bindable returns the columns in the form that the event package binds.
func (r *relation) bindable() []event.Column {
	var list []event.Column
	for _, c := range r.columns {
		list = append(list, event.Column{Name: c.Name, TypeOID: c.TypeOID})
	}
	return list
}

// mostDescribed is the number of columns above which a table's checks and predicates are not read. No outbox is that wide, and the time that
// PostgreSQL takes to print an expression grows with the square of it. A default is printed without its table.
const mostDescribed = "200"

// columnsQuery returns a row for each column of the users' ordinary and partitioned tables. Partitions are covered by their
// partitioned table. read scans the select list by position, so change both together.
const columnsQuery = `
SELECT n.nspname || '.' || c.relname, c.relpersistence = 'u',
       c.reltuples > 0 OR coalesce(pg_stat_get_live_tuples(c.oid), 0) > 0,
       a.attname::text, t.oid, t.typname::text,
       a.attidentity <> '' OR given.value LIKE 'nextval(%',
       EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisunique AND i.indpred IS NULL AND i.indnkeyatts = 1 AND i.indkey[0] = a.attnum),
       coalesce((SELECT array_position((i.indkey::int2[])[0:i.indnkeyatts - 1], a.attnum) FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary AND i.indnkeyatts > 1), 0),
       t.typcategory = 'A', t.typname IN ('geometry', 'geography'),
       coalesce((SELECT fn.nspname || '.' || f.relname FROM pg_constraint k JOIN pg_class f ON f.oid = k.confrelid
                   JOIN pg_namespace fn ON fn.oid = f.relnamespace
                  WHERE k.conrelid = c.oid AND k.contype = 'f' AND k.conkey = ARRAY[a.attnum] ORDER BY k.oid LIMIT 1), ''),
       a.attnotnull, a.attgenerated <> '', given.value,
       coalesce((SELECT string_agg(pg_get_constraintdef(k.oid), ' ' ORDER BY k.oid) FROM pg_constraint k
                  WHERE k.contype = 'c' AND c.relnatts <= ` + mostDescribed + ` AND (k.conrelid = c.oid AND k.conkey = ARRAY[a.attnum] OR k.contypid = own.oid)), ''),
       (SELECT array_agg(e.enumlabel::text ORDER BY e.enumsortorder) FROM pg_enum e WHERE e.enumtypid = t.oid),
       partial.predicates,
       ARRAY(SELECT pn.nspname || '.' || p.relname FROM pg_inherits JOIN pg_class p ON p.oid = inhparent JOIN pg_namespace pn ON pn.oid = p.relnamespace WHERE inhrelid = c.oid)
  FROM pg_class c
 CROSS JOIN LATERAL (SELECT coalesce(string_agg(pg_get_expr(i.indpred, i.indrelid), chr(10) ORDER BY i.indexrelid), '') AS predicates
                       FROM pg_index i WHERE i.indrelid = c.oid AND c.relnatts <= ` + mostDescribed + `) partial
  JOIN pg_namespace n ON n.oid = c.relnamespace
  JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
  JOIN pg_type own ON own.oid = a.atttypid
  JOIN pg_type t ON t.oid = coalesce(nullif(own.typbasetype, 0), own.oid)
  LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum
 CROSS JOIN LATERAL (SELECT CASE WHEN a.attgenerated <> '' THEN 'GENERATED' ELSE coalesce(pg_get_expr(d.adbin, 0), '') END AS value) given
 WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relpersistence <> 't'
   AND n.nspname NOT IN ('pg_catalog', 'information_schema', 'tidegate') AND n.nspname !~ '^pg_(toast|temp)'
   AND position('.' IN n.nspname) = 0 AND position('.' IN c.relname) = 0
   AND NOT EXISTS (SELECT FROM pg_depend x WHERE x.classid = 'pg_class'::regclass AND x.objid = c.oid AND x.deptype = 'e')
 ORDER BY 1, a.attnum`

// readPublished sets streamed and polled, at most one for each table. A publication counts as tidegate's if it has that name or publishes no
// deletes. Polling shows in the name of its index. After a switch of the source kind a table has both. It then counts as streamed if the database
// has any slot of pgoutput.
func readPublished(ctx context.Context, conn *pgx.Conn, tables []*relation) error {
	const query = `SELECT name, listed AND (NOT indexed OR EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND plugin = 'pgoutput')), indexed
  FROM (SELECT n.nspname || '.' || c.relname AS name,
    EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE r.prrelid = c.oid AND NOT p.puballtables
      AND (p.pubname = 'tidegate' OR NOT p.pubdelete)) AS listed,
    EXISTS (SELECT FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid WHERE i.indrelid = c.oid
      AND (x.relname ~ '_polling_idx$' OR x.relname ~ '_unpublished_idx$' AND i.indkey[0] = 0)) AS indexed
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind IN ('r', 'p')) AS s WHERE listed OR indexed`
	var seen relation
	return charset.ForEachRow(ctx, conn, query, nil, []any{&seen.Name, &seen.streamed, &seen.polled}, func() error {
		if i := slices.IndexFunc(tables, func(t *relation) bool { return t.Name == seen.Name }); i >= 0 {
			tables[i].streamed, tables[i].polled = seen.streamed, seen.polled && !seen.streamed
		}
		return nil
	})
}

// read returns the tables that are searched, sorted by name, with their columns and capture triggers. It leaves streamed and polled to
// readPublished.
func read(ctx context.Context, conn *pgx.Conn) ([]*relation, error) {
	var (
		tables []*relation
		t      relation
		c      column
	)
	// The targets follow the select list of columnsQuery. Each comment names what the query reads there.
	err := charset.ForEachRow(ctx, conn, columnsQuery, nil, []any{
		&t.Name, &t.Unlogged, // relname, relpersistence
		&t.HasRows,                   // reltuples
		&c.Name, &c.TypeOID, &c.Type, // attname, t.oid, typname
		&c.Counted,           // attidentity
		&c.Unique,            // indisunique
		&c.KeyPart,           // indisprimary
		&c.Array, &c.Spatial, // typcategory, typname
		&c.RefersTo,                          // contype 'f'
		&c.NotNull, &c.Generated, &c.Default, // attnotnull, attgenerated, given.value
		&c.Checks,     // contype 'c'
		&c.Labels,     // pg_enum
		&t.Predicates, // partial.predicates
		&t.Parents,    // pg_inherits
	}, func() error {
		// The rows of a table are adjacent. The next row overwrites t and c, so both are copied.
		if len(tables) == 0 || tables[len(tables)-1].Name != t.Name {
			fresh := t
			tables = append(tables, &fresh)
		}
		own := c
		own.folded = fold(c.Name)
		last := tables[len(tables)-1]
		last.columns = append(last.columns, &own)
		return nil
	})
	if err != nil {
		return nil, err
	}

	captures, err := capture.List(ctx, conn)
	for _, c := range captures {
		if i := slices.IndexFunc(tables, func(t *relation) bool { return t.Name == c.Table }); i >= 0 && c.Features {
			tables[i].capturedTo, tables[i].capturedVersion = c.Outbox, c.Version
		}
	}
	return tables, err
}
