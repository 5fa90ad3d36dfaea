package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/backfill"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/roworder"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/migrations"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkTables checks with run's own code whether each outbox can be published at all.
func checkTables(ctx context.Context, f *Facts) []Finding {
	if f.tablesErr != nil {
		return one(unseen("the tables", f.tablesErr))
	}
	var all []Finding
	for _, o := range f.outboxes {
		all = append(all, f.publishable(ctx, o.Table.Name).of(o.Table.Name))
	}
	return all
}

func (f *Facts) publishable(ctx context.Context, name string) Finding {
	_, err := slot.EnsurePublication(ctx, f.sql, f.slot.Publication, []string{name}, false)
	var refused *slot.RefusedError
	if !errors.As(err, &refused) {
		return ok("its rows reach the WAL")
	}
	if t := f.tables[name]; t == nil || len(t.columns) == 0 {
		return noTable(name, refused.Seen, "outboxes[].table")
	}
	if strings.HasPrefix(refused.Fix, "ALTER TABLE") {
		return found(Fail, refused.Seen, statements(refused.Fix)...)
	}
	return found(Fail, refused.Seen, step(Do, "%s", refused.Fix))
}

// noTable returns the finding for a missing table. If tidegate's migrations create a table of this name, the fix is to
// run them.
func noTable(name, seen, key string) Finding {
	fix := []Step{step(Do, "create the table, or correct its name in %s", key)}
	if slices.ContainsFunc(migrations.All(), func(m migrations.Migration) bool { return m.Makes(name) }) {
		fix = append([]Step{step(Command, "tidegate migrate up --url <the database, with the role that will own the tables>")}, fix...)
	}
	finding := found(Fail, seen, fix...)
	finding.Why = "without the table there is nothing to publish"
	return finding
}

// checkColumns binds the configured columns to those in the catalog, as run binds them to those in the replication stream.
func checkColumns(ctx context.Context, f *Facts) []Finding {
	var all []Finding
	for i, o := range f.outboxes {
		t := f.tables[o.Table.Name]
		if t == nil || len(t.columns) == 0 {
			all = append(all, found(Unknown, "not checked: the table does not exist (table)").of(o.Table.Name))
			continue
		}
		all = append(all, f.shape(i, o, t).of(o.Table.Name))
		all = append(all, f.generated(ctx, i, o.Table)...)
	}
	return all
}

func (f *Facts) shape(i int, o relay.Examined, t *table) Finding {
	binding, err := o.Table.BindColumns(t.columns)
	var schema *event.SchemaError
	switch {
	case errors.As(err, &schema) && schema.Column != "" && !t.has(schema.Column):
		return found(Fail, oneLine(err), mapColumn(i, o, schema, t)...)
	case err != nil:
		return found(Fail, oneLine(err), step(Do, "map another column in outboxes[%d].columns, or change its type: ALTER TABLE %s", i, relation(o.Table.Name)))
	case o.OrderBy != "" && !t.has(o.OrderBy):
		return found(Fail, fmt.Sprintf("order_by names column %s, which does not exist", o.OrderBy), step(Config, "outboxes[%d].order_by: \"\"", i))
	}
	unnamed := ""
	if names := source.UnnamedColumns(binding); len(names) > 0 {
		unnamed = "; published by default: " + strings.Join(names, ", ")
	}
	if !binding.IdentifiesRows() {
		finding := found(Warn, fmt.Sprintf("column %s is not a uuid, and no created_at is mapped%s", binding.IDColumn(), unnamed),
			step(Config, "outboxes[%d].columns.created_at: <the column with the time of the insert>", i))
		finding.Why = "if an id is reused, for example after TRUNCATE … RESTART IDENTITY, the new row may be dropped as a duplicate"
		return finding
	}
	return ok("%d columns, including all that are mapped%s", len(t.columns), unnamed)
}

// missingColumns returns how many mapped columns the table lacks.
func missingColumns(o relay.Examined, t *table) (n int) {
	columns := slices.Clone(t.columns)
	for schema := (*event.SchemaError)(nil); ; n++ {
		_, err := o.Table.BindColumns(columns)
		if !errors.As(err, &schema) || schema.Column == "" || slices.ContainsFunc(columns, func(c event.Column) bool { return c.Name == schema.Column }) {
			return n
		}
		columns = append(columns, event.Column{Name: schema.Column, TypeOID: pgtype.TimestamptzOID}) // every mapping accepts it
	}
}

// mapColumn returns the fix for a missing column: map a column with a similar name, or none if the mapping is optional.
// It proposes to add a column only if no other is missing, because a table that lacks several is an application table
// and not an outbox.
func mapColumn(i int, o relay.Examined, e *event.SchemaError, t *table) []Step {
	_, key, named := strings.Cut(e.Reason, "columns.")
	if named && event.IsOptional(o.Table.Kind, key) {
		return []Step{step(Config, "outboxes[%d].columns.%s: \"\"", i, key)}
	}
	for _, c := range t.columns {
		if named && strings.EqualFold(strings.ReplaceAll(c.Name, "_", ""), strings.ReplaceAll(key, "_", "")) {
			return []Step{step(Config, "outboxes[%d].columns.%s: %s", i, key, c.Name)}
		}
	}
	if missingColumns(o, t) > 1 {
		return []Step{step(Do, "it lacks other columns too: set outboxes[%d].table to an outbox, or map this table's columns in outboxes[%[1]d].columns; tidegate init --url proposes both", i)}
	}
	return []Step{step(SQL, "ALTER TABLE %s ADD COLUMN %s text", relation(e.Table), ident(e.Column)), step(Do, "or map an existing column in outboxes[%d].columns.%s", i, key)}
}

// checkOrder checks that each outbox has a column that orders its rows. First starts and repairs read rows from the table.
func checkOrder(ctx context.Context, f *Facts) []Finding {
	var all []Finding
	for _, o := range f.outboxes {
		column, err := f.order(o)
		switch {
		case isUnordered(err):
			all = append(all, found(Warn, "no column orders its rows", numberRows(err)).of(o.Table.Name))
		case err == nil && column != "":
			all = append(all, f.ordered(ctx, o, column).of(o.Table.Name))
		}
	}
	return all
}

// order returns the column that orders an outbox's rows, or "" if the table or its columns have findings of their own.
func (f *Facts) order(o relay.Examined) (string, error) {
	t := f.tables[o.Table.Name]
	if t == nil || !t.exists {
		return "", nil
	}
	b, err := o.Table.BindColumns(t.columns)
	if err != nil {
		return "", nil //nolint:nilerr // the finding of columns
	}
	return backfill.Table{Table: o.Table, OrderBy: o.OrderBy}.Order(b)
}

func isUnordered(err error) bool {
	var unordered *backfill.OrderError
	return errors.As(err, &unordered)
}

// ordered returns the finding about an outbox's order column.
func (f *Facts) ordered(ctx context.Context, o relay.Examined, column string) Finding {
	order, err := roworder.Read(ctx, f.sql, o.Table.Name, column, nil)
	switch {
	case err != nil:
		return unseen("column "+column, err)
	case order.Doubt() != "":
		return found(Warn, order.Doubt(), step(Do, "%s", roworder.Hint))
	}
	return ok("column %s orders its rows", column)
}

// numberRows returns the fix for an error for which isUnordered is true.
func numberRows(err error) Step {
	unordered := &backfill.OrderError{}
	errors.As(err, &unordered)
	return step(SQL, "%s", unordered.SQL())
}

// addKey returns the fix for a missing primary key. That of a partitioned table must contain the columns that it is partitioned by.
func (f *Facts) addKey(ctx context.Context, table, id string) Step {
	const query = `SELECT coalesce(string_agg(DISTINCT ', ' || quote_ident(a.attname), '') FILTER (WHERE a.attname <> $2), ''), coalesce(bool_or(p.partexprs IS NOT NULL), false)
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, pg_partition_tree(c.oid) t JOIN pg_partitioned_table p ON p.partrelid = t.relid
		LEFT JOIN pg_attribute a ON a.attrelid = p.partrelid AND a.attnum = ANY (p.partattrs) WHERE n.nspname || '.' || c.relname = $1`
	var (
		more       string
		expression bool
	)
	if err := f.sql.QueryRow(ctx, query, table, id).Scan(&more, &expression); err != nil || expression {
		return step(Do, "add a primary key on column %s to the table, or to each of its partitions", id)
	}
	return step(SQL, "ALTER TABLE %s ADD PRIMARY KEY (%s%s)", relation(table), ident(id), more)
}

func checkKeys(ctx context.Context, f *Facts) []Finding {
	var all []Finding
	for _, o := range f.outboxes {
		t := f.tables[o.Table.Name]
		switch {
		case t == nil || !t.exists:
		case t.primaryKey:
			all = append(all, ok("it has a primary key").of(o.Table.Name))
		default:
			id := "id"
			if b, err := o.Table.BindColumns(t.columns); err == nil {
				id = b.IDColumn()
			}
			all = append(all, found(Warn, "it has no primary key, so an id can be used twice",
				f.addKey(ctx, o.Table.Name, id)).of(o.Table.Name))
		}
	}
	return all
}

// checkReads checks whether the role may read the outboxes. Replication itself does not need this.
func checkReads(_ context.Context, f *Facts) []Finding {
	var all []Finding
	for _, o := range f.outboxes {
		t := f.tables[o.Table.Name]
		switch {
		case t == nil || !t.exists:
		case !t.read || !t.usage:
			level := Warn
			if f.config.Slot.Snapshot == "publish" && f.server.Slot == nil {
				level = Fail
			}
			all = append(all, found(level, fmt.Sprintf("role %s may not read it", f.database.role), f.letRead(o.Table.Name, t)...).of(o.Table.Name))
		case t.rowSecurity:
			all = append(all, found(Warn, fmt.Sprintf("row security may hide rows from role %s, so reading the table fails", f.database.role),
				seeEverything(f.database.role)).of(o.Table.Name))
		default:
			all = append(all, ok("role %s may read all of it", f.database.role).of(o.Table.Name))
		}
	}
	return all
}

func seeEverything(role string) Step { return step(SQL, "ALTER ROLE %s BYPASSRLS", ident(role)) }
