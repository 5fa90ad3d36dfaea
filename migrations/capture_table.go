package migrations

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// table is a table in the catalog.
type table struct {
	oid         uint32
	name        string // schema.table
	schema      string
	relation    string
	owner       string
	kind        string // as in pg_class.relkind
	partition   string // the table that it is a partition of, or ""
	columns     []*tableColumn
	triggers    []string // the existing capture triggers
	disabled    []string // those of them that do not fire
	leftOver    []string // capture triggers that it has from its time as a partition
	forcesRows  bool     // row security applies to its owner
	hasFunction bool     // also if its triggers were dropped
	afterRow    []string // triggers that run after each row, and so before the capture triggers
	function    string   // the function that they call, or a free name for it; in the schema tidegate
}

type tableColumn struct {
	Name    string
	Key     int // place in the primary key, from 1; 0: none
	NotNull bool
	Default bool // gets a value if an insert does not name it
	Integer bool
	UUID    bool
	Array   bool
	Spatial bool
	JSON    bool   // json, not jsonb
	Type    string // schema.type
	Equals  string // the equality operator of the primary key
	// Generated means that no insert can set it.
	Generated bool
	// OfSchema is its default if that depends on current_schema(), else "".
	OfSchema string
	// OfSession means that it names a tenant, whose default is a setting or the role of the session.
	OfSession bool
}

func (t *table) ident() string { return pgquote.Ident(t.schema, t.relation) }

func (t *table) functionName() string { return Schema + "." + pgquote.Ident(t.function) }

func (t *table) column(name string) *tableColumn {
	for _, c := range t.columns {
		if c.Name == name {
			return c
		}
	}
	return nil
}

func (t *table) columnNames() string {
	var names []string
	for _, c := range t.columns {
		names = append(names, c.Name)
	}
	return strings.Join(names, ", ")
}

// key returns the names of the primary key's columns, in its order.
// It returns nil if there is none, or if it is deferrable.
func (t *table) key() []string {
	var names []string
	for place := 1; ; place++ {
		found := false
		for _, c := range t.columns {
			if c.Key == place {
				names, found = append(names, c.Name), true
			}
		}
		if !found {
			return names
		}
	}
}

// capturable returns an error if PostgreSQL has no suitable triggers for a table of this kind.
func (t *table) capturable() error {
	switch {
	case t.partition != "":
		return refuse("tidegate migrate capture "+shquote.Word(t.partition), "%s is a partition of %s", t.name, t.partition)
	case t.kind == "v" || t.kind == "m":
		return refuse("capture the tables that it reads", "%s is a view", t.name)
	case t.kind == "f":
		return refuse("capture the table on its own server", "%s is a foreign table", t.name)
	case t.key() == nil:
		return refuse("ALTER TABLE "+t.ident()+" ADD PRIMARY KEY (...)", "%s has no primary key that is checked immediately, which pairs rows before and after a change", t.name)
	}
	return nil
}

// A name without a schema is looked up in the search_path. The function of the triggers is named after the table. If that name is taken,
// as by a table that was renamed, the table's OID is added. The function that a dropped table of this name has left is used again.
// tgtype & 67 = 1 selects AFTER ROW triggers: the bit for ROW (1) is set, and those for BEFORE (2) and INSTEAD (64) are not.
var tableQuery = `
SELECT c.oid, n.nspname || '.' || c.relname, n.nspname, c.relname, pg_get_userbyid(c.relowner), c.relkind::text,
       coalesce((SELECT pn.nspname || '.' || p.relname FROM pg_inherits JOIN pg_class p ON p.oid = inhparent
                   JOIN pg_namespace pn ON pn.oid = p.relnamespace WHERE inhrelid = c.oid AND c.relispartition), ''),
       coalesce(t.names, '{}'), coalesce(t.disabled, '{}'),
       array(SELECT tgname::text FROM pg_trigger WHERE tgrelid = c.oid AND tgname LIKE 'tidegate\_capture\_%' AND tgnargs > 0),
       ` + pgcatalog.HidesRows("c", "c.relowner") + `,
       coalesce(t.function, ended.function) IS NOT NULL,
       array(SELECT tgname::text FROM pg_trigger WHERE tgrelid = c.oid AND tgtype & 67 = 1 AND tgconstraint = 0 AND NOT tgisinternal ORDER BY tgname),
       coalesce(t.function, ended.function, CASE WHEN octet_length(own.name) < 64 AND to_regprocedure(format('tidegate.%I()', own.name)) IS NULL THEN own.name
                                 ELSE 'capture ' || c.oid END)
  FROM pg_class c
  JOIN pg_namespace n ON n.oid = c.relnamespace,
       LATERAL (SELECT 'capture ' || n.nspname || '.' || c.relname AS name) AS own,
       LATERAL (SELECT min(proname) AS function FROM pg_proc p
                 WHERE pronamespace = to_regnamespace('tidegate') AND proname LIKE 'capture %' AND pronargs = 0 AND pg_has_role(proowner, 'USAGE')
                   AND coalesce('capture ' || obj_description(p.oid, 'pg_proc'), proname::text) = own.name
                   AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = p.oid)) AS ended,
       LATERAL (SELECT array_agg(tgname::text) AS names, array_agg(tgname::text) FILTER (WHERE tgenabled IN ('D', 'R')) AS disabled, min(p.proname) AS function
                  FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                 WHERE tgrelid = c.oid AND tgname LIKE 'tidegate\_capture\_%' AND tgnargs = 0) AS t
 WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND (n.nspname || '.' || c.relname = $1 OR c.relname = $1 AND pg_table_is_visible(c.oid))
 ORDER BY c.relname = $1 LIMIT 1`

const columnsQuery = `
SELECT a.attname, coalesce(array_position((i.indkey::int2[])[0:i.indnkeyatts - 1], a.attnum), 0), a.attnotnull,
       a.atthasdef OR a.attidentity <> '', t.typname IN ('int2', 'int4', 'int8'), t.typname = 'uuid', t.typcategory = 'A',
       t.typname IN ('geometry', 'geography'), t.typname IN ('json', '_json'), format('%s.%I', own.typnamespace::regnamespace, own.typname),
       coalesce((SELECT format('OPERATOR(%s.%s)', o.oprnamespace::regnamespace, o.oprname) FROM pg_opclass k
                   JOIN pg_amop ON amopfamily = k.opcfamily AND amoplefttype = k.opcintype AND amoprighttype = k.opcintype AND amopstrategy = 3
                   JOIN pg_operator o ON o.oid = amopopr
                  WHERE k.oid = i.indclass[array_position(i.indkey::int2[], a.attnum)]), '='),
       a.attgenerated <> '' OR a.attidentity = 'a', coalesce(` + capture.DefaultOfSchema + `, ''), ` + capture.IsTenantOfSession + `
  FROM pg_attribute a
  JOIN pg_type own ON own.oid = a.atttypid
  JOIN pg_type t ON t.oid = coalesce(nullif(own.typbasetype, 0), own.oid)
  LEFT JOIN pg_index i ON i.indrelid = a.attrelid AND i.indisprimary AND i.indimmediate
 WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped
 ORDER BY a.attnum`

// readTable finds a table by its name. The error is a *CaptureError if there is none.
func readTable(ctx context.Context, db *pgx.Conn, name string) (*table, error) {
	var t table
	err := db.QueryRow(ctx, tableQuery, name).
		Scan(&t.oid, &t.name, &t.schema, &t.relation, &t.owner, &t.kind, &t.partition, &t.triggers, &t.disabled, &t.leftOver, &t.forcesRows, &t.hasFunction, &t.afterRow, &t.function)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, refuse("write it as schema.table, without quotes", "there is no table %s in this database", name)
	}
	if err != nil {
		return nil, fmt.Errorf("look for table %s: %w", name, err)
	}
	rows, err := db.Query(ctx, columnsQuery, t.oid)
	if err != nil {
		return nil, fmt.Errorf("read columns of %s: %w", name, err)
	}
	t.columns, err = pgx.CollectRows(rows, pgx.RowToAddrOfStructByPos[tableColumn])
	if err != nil {
		return nil, fmt.Errorf("read columns of %s: %w", name, err)
	}
	return &t, nil
}
