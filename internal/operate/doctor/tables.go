package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/capability"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/migrations"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkTables checks with run's own code whether each outbox can be published at all.
func checkTables(_ context.Context, f *Facts) []Finding {
	if f.tablesErr != nil {
		return one(couldNotCheck("the tables", f.tablesErr))
	}
	return f.eachOutbox(func(ctx context.Context, f *Facts, _ int, o *source.Outbox) []Finding {
		if o.IsDropped() {
			return one(f.droppedOutbox(ctx, o.Table.Name))
		}
		return one(f.publishable(ctx, o.Table.Name))
	})
}

// publishable fails only if run would refuse the table itself. A wrong or missing publication is left to checkPublication.
func (f *Facts) publishable(ctx context.Context, name string) Finding {
	var drift *slot.DriftError
	err := f.yieldErr
	if err != nil && !errors.As(err, &drift) { // the publication is checked only after all tables have passed
		_, err = slot.EnsurePublication(ctx, f.sql, f.slot.Publication, []string{name}, false)
	}
	if err == nil || errors.As(err, &drift) {
		return ok("its rows reach the WAL")
	}
	var refused *slot.RefusedError
	if !errors.As(err, &refused) {
		return couldNotCheck("whether its rows reach the WAL", err)
	}
	if t := f.tables[name]; t == nil || len(t.columns) == 0 {
		return noTable(name, refused.Seen, "outboxes[].table")
	}
	return found(Fail, refused.Seen, stepsOf(refused.Fix, refused.FixIsSQL)...)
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
func checkColumns(_ context.Context, f *Facts) []Finding {
	if f.tablesErr != nil {
		return one(couldNotCheck("the tables", f.tablesErr))
	}
	return f.eachOutbox(func(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
		t := f.tables[o.Table.Name]
		if len(t.columns) == 0 {
			return one(notChecked("the table does not exist (table)"))
		}
		return append(one(f.columnsFinding(ctx, i, o, t)), generatedColumns(ctx, f.sql, f.polls(), f.slot.Publication, i, o.Table)...)
	})
}

// columnsFinding judges the mapping of outbox i by t.outboxErr, and by the table's constraints if the role may use its schema.
func (f *Facts) columnsFinding(ctx context.Context, i int, o *source.Outbox, t *tableFacts) Finding {
	err := t.outboxErr
	hasValues := len(o.Table.Only) > 0 || o.Spec().Published.Column != ""
	if err == nil && t.usage && hasValues {
		if locked := f.lockOn(o); locked != nil {
			return locked[0]
		}
		err = outboxsql.Reading(ctx, f.sql, func(tx pgx.Tx) error { return outboxsql.CheckConstraints(ctx, tx, t.outbox) })
	}

	var schema *event.SchemaError
	var key *outboxsql.KeyError
	switch {
	case errors.As(err, &key):
		finding := found(Fail, oneLine(err), step(Do, "%s", key.Hint()))
		if !f.polls() {
			finding.Why = "an existing slot goes on publishing, but a first start, verification, repairs, replays and maintain cannot read the table"
		}
		return finding
	case errors.As(err, &schema):
		return found(Fail, oneLine(err), mapColumn(i, o, schema.MissingPart, schema.Column, t))
	case err != nil:
		return couldNotCheck("the columns", err)
	}

	binding := t.outbox.Binding
	unnamed := ""
	if names := source.UnnamedColumns(binding); len(names) > 0 {
		unnamed = "; published by default: " + strings.Join(names, ", ")
	}
	if !binding.IdentifiesRows() {
		finding := found(Warn, fmt.Sprintf("column %s is not a uuid, and no created_at is mapped%s", t.outbox.IDName(), unnamed),
			t.dateRows(i)...)
		finding.Why = "if an id is reused, for example after a restore or TRUNCATE … RESTART IDENTITY, consumers ignore the new event as a duplicate"
		return finding
	}
	return ok("%s, including all that are mapped%s", units.Count(len(t.columns), "column", "columns"), unnamed)
}

// dateRows returns the fix for outbox i if its rows have no time. The default follows the column, so old rows stay NULL and keep their message ids.
func (t *tableFacts) dateRows(i int) []Step {
	if t.has("created_at") {
		return []Step{step(Config, "outboxes[%d].columns.created_at: <the column with the time of the insert>", i)}
	}
	add := "ALTER TABLE " + t.outbox.Quoted() + " ADD created_at timestamptz, ALTER created_at SET DEFAULT now()"
	if t.mapped() {
		return []Step{step(Do, "set outboxes[%d].columns.created_at to a column with the time of the insert. If the application tolerates a new one", i).withSQL(add + ";")}
	}
	fix := []Step{step(SQL, "%s", add), step(Do, "if a bridge runs, let it publish the earlier rows first")}
	return append(fix, setColumns(i, capability.MapCreated(t.outbox, "created_at"))...)
}

// mapColumn returns the fix for outbox i, whose mapping does not fit the table: map a column with a similar name, unmap an optional part, or else
// correct it by hand. key and column are those of the *event.SchemaError.
// It never changes the table, because the application would not fill a new column.
func mapColumn(i int, o *source.Outbox, key, column string, t *tableFacts) Step {
	byHand := step(Do, "correct the mapping in outboxes[%d], or set outboxes[%[1]d].table to an outbox; tidegate init --url proposes both", i)
	field := o.Table.Fields[key]
	if key == "" || t.has(column) || len(field.Columns) > 0 {
		return byHand
	}

	path := key
	if field.Path+field.Before+field.After != "" || field.Default != nil {
		path += ".column"
	}
	plain := func(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }
	for _, c := range t.columns {
		if plain(c.Name) == plain(key) || plain(c.Name) == plain(column) {
			return step(Config, "outboxes[%d].columns.%s: %s", i, path, config.InlineYAML(c.Name))
		}
	}

	if event.IsOptional(o.Table.Kind, key) {
		return step(Config, "outboxes[%d].columns.%s: \"\"", i, key)
	}
	return byHand
}

// mapped reports whether the configuration does more than name an outbox's columns. Such a table probably belongs to a framework,
// whose statements and migrations may fail if it is altered.
func (t *tableFacts) mapped() bool {
	o := t.outbox
	return o != nil && (o.Published.Column != "" || len(o.Fields)+len(o.Headers)+len(o.Only)+len(o.Carried) > 0)
}

// defineOrder returns the fix for outbox i if no column orders its rows, else nil.
func (t *tableFacts) defineOrder(i int) []Step {
	if t == nil || t.outbox == nil {
		return nil
	}
	_, err := t.outbox.Order()
	var unordered *outboxsql.OrderError
	switch {
	case !errors.As(err, &unordered):
		return nil
	case !t.mapped():
		return []Step{step(SQL, "%s", unordered.SQL())}
	case unordered.Created != "":
		return []Step{step(Config, "outboxes[%d].order_by: %s", i, config.InlineYAML(unordered.Created))}
	}
	return []Step{step(Do, "set outboxes[%d].order_by to a column that grows with every insert", i), orAddColumn(unordered.SQL())}
}

// orAddColumn returns the second choice for a framework's table.
func orAddColumn(sql string) Step {
	return aside("or, if the application tolerates another column").withSQL(sql + ";")
}

// checkReads checks whether the role may read the outboxes. Replication itself does not need this.
func checkReads(_ context.Context, f *Facts) (all []Finding) {
	for _, o := range f.outboxes {
		if t := f.tables[o.Table.Name]; t != nil && t.exists {
			all = append(all, accessFinding(f.config, f.server, f.database.role, t).of(o.Table.Name))
		}
	}
	return all
}

func accessFinding(cfg *config.Config, server *slot.Server, role string, t *tableFacts) Finding {
	if !t.granted() {
		level := Warn
		if cfg.Slot.Snapshot == "publish" && server.Slot == nil { // the first start has to read it
			level = Fail
		}
		return found(level, fmt.Sprintf("role %s may not read it", role), granting(t.missing)...)
	}

	if t.rowSecurity {
		return found(Warn, fmt.Sprintf("row security may hide rows from role %s, so reading the table fails", role), seeEverything(role))
	}
	return ok("role %s may read all of it", role)
}

func seeEverything(role string) Step {
	return step(SQL, "ALTER ROLE %s BYPASSRLS", pgquote.Ident(role))
}
