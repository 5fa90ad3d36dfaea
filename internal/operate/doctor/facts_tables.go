package doctor

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
)

// tableFacts describes a table of the configuration. exists is false if the database does not have it.
type tableFacts struct {
	exists, partitioned bool
	identity            string // relreplident
	primaryKey          bool
	rowSecurity         bool // row security applies to the role
	read, usage, owner  bool // the role has SELECT, USAGE on the schema, and the owner's privileges
	ownerName           string
	missing             []privilege.Grant // what the role lacks to read the table
	rows                float64           // the planner's estimate; -1 before the first ANALYZE
	columns             []event.Column
	indexes             outboxsql.Indexes // not read for an outbox

	outbox    *outboxsql.Table // nil for a table that is no outbox, and if outboxErr is set
	outboxErr error
}

// readable reports whether the role may read every row of the table. t may be nil.
func (t *tableFacts) readable() bool {
	return t != nil && t.granted() && !t.rowSecurity
}

// granted reports whether the role has the privileges to select from the table.
func (t *tableFacts) granted() bool { return t.read && t.usage }

// lacksIdentity reports whether the table's replica identity is NOTHING, or DEFAULT without a primary key.
func (t *tableFacts) lacksIdentity() bool {
	return t.identity == "n" || (t.identity == "d" && !t.primaryKey)
}

func (t *tableFacts) has(column string) bool {
	return slices.ContainsFunc(t.columns, func(c event.Column) bool { return c.Name == column })
}

// readTables fills in f.tables for all tables together, and then has the source describe those of tables[]. After an error, f.tables may lack
// entries. An outbox that is missing, or does not fit its mapping, is no error here: it has outboxErr.
func (f *Facts) readTables(ctx context.Context) error {
	var outboxes, others []string
	for _, o := range f.outboxes {
		outboxes = append(outboxes, o.Table.Name)
		if o.Features != nil {
			others = append(others, o.Features.Table)
		}
	}
	for _, c := range f.config.Tables {
		others = append(others, c.Table)
	}

	tables, err := readRelations(ctx, f.sql, slices.Concat(outboxes, others))
	if err != nil {
		return err
	}
	if f.described, err = f.source.Describe(ctx, f.sql); err != nil {
		return err
	}
	for name, opened := range f.described {
		t := tables[name]
		t.outbox, t.outboxErr, t.columns = opened.Table, opened.Unfit, opened.Columns
	}

	columns, err := outboxsql.ColumnsOfAll(ctx, f.sql, others)
	if err != nil {
		return err
	}
	for name := range columns {
		tables[name].columns = columns[name]
		if tables[name].indexes, err = outboxsql.ReadIndexes(ctx, f.sql, name, ""); err != nil {
			return err
		}
	}

	for name, t := range tables {
		if t.granted() {
			continue
		}
		if t.missing, err = privilege.Missing(ctx, f.sql.PgConn(), privilege.ToRead(name)); err != nil {
			return err
		}
	}

	f.tables = tables
	return f.source.DescribeTables(ctx, f.sql)
}

// readRelations returns an entry for each name, with what pg_class says. exists is true only for an ordinary or partitioned table.
func readRelations(ctx context.Context, sql *pgx.Conn, names []string) (map[string]*tableFacts, error) {
	const query = `SELECT name, c.relkind = 'p', c.relreplident::text,
		EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary),
		row_security_active(c.oid), has_table_privilege(c.oid, 'SELECT'), has_schema_privilege(n.oid, 'USAGE'),
		pg_has_role(c.relowner, 'USAGE'), pg_get_userbyid(c.relowner)::text, c.reltuples::float8
		FROM unnest($1::text[]) AS name JOIN pg_namespace n ON n.nspname = split_part(name, '.', 1)
		JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = substr(name, strpos(name, '.') + 1) WHERE c.relkind IN ('r', 'p')`
	all := map[string]*tableFacts{}
	for _, name := range names {
		all[name] = &tableFacts{}
	}

	var name string
	t := tableFacts{exists: true}
	into := []any{&name, &t.partitioned, &t.identity, &t.primaryKey, &t.rowSecurity, &t.read, &t.usage, &t.owner, &t.ownerName, &t.rows}
	rows, _ := sql.Query(ctx, query, names) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, into, func() error {
		*all[name] = t
		return nil
	})
	return all, err
}
