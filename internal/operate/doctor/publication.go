package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/slot"
)

func checkPublication(ctx context.Context, f *Facts) []Finding {
	name, p := f.slot.Publication, f.publication
	if f.pubErr != nil {
		return one(couldNotCheck("publication "+name, f.pubErr))
	}
	keyed, err := slot.AreKeyed(ctx, f.sql, f.slot.Tables)
	if err != nil {
		return one(couldNotCheck("the keys of the outboxes", err))
	}
	if !p.exists {
		return one(f.noPublication(keyed))
	}

	all := f.eachOutbox(func(ctx context.Context, f *Facts, _ int, o *source.Outbox) []Finding {
		if t := f.tables[o.Table.Name]; t == nil || !t.exists {
			return one(notChecked("the table does not exist (table)"))
		}
		return one(f.insertsFinding(ctx, o.Table.Name))
	})
	all = append(f.withDriftRecovery(ctx, all), f.unneededChanges(ctx)...)
	isSound := !slices.ContainsFunc(all, func(other Finding) bool { return other.Level != OK })
	mayHaveUpdates := keyed && !p.all && !f.hasColumnList()
	if isSound && mayHaveUpdates && !p.update {
		all = append(all, f.lacksUpdates())
	}
	return all
}

// hasColumnList reports whether the publication lists the columns of a table, whose updates could then fail.
func (f *Facts) hasColumnList() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(f.publication.tables)), func(columns []string) bool { return len(columns) > 0 })
}

// lacksUpdates returns the finding for a publication that could send updates, and does not. A bridge takes the change for drift.
func (f *Facts) lacksUpdates() Finding {
	fix := f.unlessShared("slot.publication", []Step{publishOnly(f.slot.Publication, true)})
	if f.server.Slot != nil {
		fix = slices.Concat([]Step{step(Do, "stop the bridge")}, fix, f.recover())
	}
	finding := found(Warn, "it does not publish updates", fix...)
	finding.Why = "if a transaction inserts an outbox row and then updates it, its event lacks the update, and nothing reports that"
	return finding
}

// withDriftRecovery adds the steps of a recovery if run would refuse to start because the publication may have left out rows since the
// checkpoint. A recovery needs a correct publication, so they follow the fix of the last failed finding in tables, which is changed in place. If
// none has failed, they get a finding of their own. A missing or lost slot is left to other checks.
func (f *Facts) withDriftRecovery(ctx context.Context, tables []Finding) []Finding {
	drifted := start.DriftError(ctx, f.source, f.sql, f.server, f.checkpoint)
	if drifted == nil || f.server.Slot == nil || f.lostSlot() != nil {
		return tables
	}

	fix := f.recover()
	if drift.Recreated(ctx, f.source, f.sql, f.checkpoint) {
		fix = append(fix, step(Do, "or, after a reset in development, start afresh instead: see %s", incident.AfreshGuide))
	}
	for i := len(tables) - 1; i >= 0; i-- {
		if tables[i].Level == Fail {
			tables[i].Fix = append(tables[i].Fix, fix...)
			return tables
		}
	}
	return append(tables, found(Fail, oneLine(drifted), fix...))
}

// noPublication returns the finding for a missing publication. run creates it together with the slot, if it may.
func (f *Facts) noPublication(keyed bool) Finding {
	name := f.slot.Publication
	statement := step(SQL, "%s", slot.CreatePublicationSQL(name, f.slot.Tables, keyed))
	if f.usableSlot() && len(f.slot.Tables) == 0 {
		return found(Fail, fmt.Sprintf("publication %s does not exist, and slot %s cannot be read without it", name, f.slot.Slot), statement)
	}
	if f.usableSlot() {
		return found(Fail, fmt.Sprintf("publication %s does not exist, and slot %s cannot use one that is created after it", name, f.slot.Slot),
			append([]Step{statement}, f.replaceSlot()...)...)
	}
	if why := whyCannotPublish(f.config, f.database, f.tables, f.slot.Tables); why != "" {
		return found(Fail, fmt.Sprintf("publication %s does not exist, and %s", name, why),
			as("the owner of the tables, with CREATE on the database"), statement)
	}
	return ok("publication %s does not exist yet: tidegate run creates it, before the slot", name)
}

// whyCannotPublish returns why run could not create a publication of the tables, or "".
func whyCannotPublish(cfg *config.Config, d database, known map[string]*tableFacts, tables []string) string {
	if !cfg.Slot.Create {
		return "slot.create is false"
	}
	if !d.create && !d.super {
		return fmt.Sprintf("role %s has no CREATE on the database", d.role)
	}
	for _, name := range tables {
		if t := known[name]; t != nil && t.exists && !t.owner {
			return fmt.Sprintf("role %s does not own %s", d.role, name)
		}
	}
	return ""
}

// insertsFinding checks with run's own code that every insert into the table reaches the replication stream under the table's
// name. It then checks that every needed column does.
func (f *Facts) insertsFinding(ctx context.Context, table string) Finding {
	err := f.yieldErr
	if err != nil {
		_, err = slot.EnsurePublication(ctx, f.sql, f.slot.Publication, []string{table}, false)
	}
	if drift, is := errors.AsType[*slot.DriftError](err); is {
		if drift.Excepted {
			drift.Fix = cmp.Or(endExceptions(ctx, f.sql, f.slot), drift.Fix)
		}
		fix := f.sparingUpdates(ctx, table, f.driftFix("slot.publication", drift))
		return found(Fail, fmt.Sprintf("publication %s: %s", f.slot.Publication, drift.Seen), fix...)
	}
	if refused, is := errors.AsType[*slot.RefusedError](err); is {
		return notChecked(refused.Seen + " (table)")
	}
	if err != nil {
		return couldNotCheck("whether the publication includes the table", err)
	}

	missing, needed := unpublishedColumns(f.outboxes, f.publication, f.tables, table)
	if len(missing) == 0 {
		return ok("every insert is published")
	}

	addAgain := []Step{
		step(SQL, "ALTER PUBLICATION %s DROP TABLE %s", pgquote.Ident(f.slot.Publication), pgquote.Table(table)),
		step(SQL, "ALTER PUBLICATION %s ADD TABLE %s", pgquote.Ident(f.slot.Publication), pgquote.Table(table)),
	}
	finding := found(Fail, "the publication's column list leaves out "+strings.Join(missing, ", "), f.unlessShared("slot.publication", addAgain)...)
	if !needed {
		finding.Level = Warn
		finding.Why = "only events that are read from the table have it, such as those of a replay; unmap it in outboxes[].columns if none should"
	}
	return finding
}

// sparingUpdates returns a fix that adds an outbox to the publication, in a form after which the application can still update and delete its
// rows. It could not if the publication has those operations, and the outbox or one of its partitions has no replica identity.
func (f *Facts) sparingUpdates(ctx context.Context, table string, fix []Step) []Step {
	_, isPublished := f.publication.tables[table]
	if isPublished || !f.publication.delete { // the fix considers a publication of inserts and updates itself
		return fix
	}

	var identified bool
	query := "SELECT NOT EXISTS (" + slot.UnidentifiedSQL("NULL", "ARRAY[$1::text]") + ")"
	if err := f.sql.QueryRow(ctx, query, pgquote.Table(table)).Scan(&identified); err == nil && identified {
		return fix
	}
	if len(f.otherReaders()) > 0 { // they may need the updates
		return ownPublication(f.slot.Publication)
	}
	return append([]Step{publishOnly(f.slot.Publication, false)}, fix...)
}

// publishOnly returns the step after which a publication has inserts, and perhaps updates.
func publishOnly(pubName string, updates bool) Step {
	if updates {
		return step(SQL, "ALTER PUBLICATION %s SET (publish = 'insert, update')", pgquote.Ident(pubName))
	}
	return step(SQL, "ALTER PUBLICATION %s SET (publish = 'insert')", pgquote.Ident(pubName))
}

// endExceptions returns the statements that end the exceptions of all outboxes, or "" if they cannot be read. Each statement replaces the
// whole EXCEPT clause, so the fix for one outbox alone would undo that for another.
func endExceptions(ctx context.Context, sql *pgx.Conn, slotCfg slot.Config) (fix string) {
	var quoted []string
	for _, table := range slotCfg.Tables {
		quoted = append(quoted, pgquote.Table(table))
	}
	if err := sql.QueryRow(ctx, pgcatalog.EndExceptions(), slotCfg.Publication, quoted).Scan(&fix); err != nil {
		return ""
	}
	return fix
}

// driftFix returns the fix for the publication named by key.
func (f *Facts) driftFix(key string, drift *slot.DriftError) []Step {
	if drift.Overwrites {
		return f.unlessShared(key, statements(drift.Fix))
	}
	return statements(drift.Fix)
}

// unlessShared returns a fix that overwrites settings of the publication named by key, if no other slot may read it. Otherwise it returns
// what to find out first.
func (f *Facts) unlessShared(key string, fix []Step) []Step {
	readers := f.otherReaders()
	if len(readers) == 0 {
		return fix
	}
	texts := make([]string, len(fix))
	for i, s := range fix {
		texts[i] = s.Text
	}
	return []Step{step(Do, "find out whether another program reads this publication through slot %s. If so, set %s to another name; only if not, run",
		strings.Join(readers, " or "), key).withSQL(strings.Join(texts, "; ") + ";")}
}

// unpublishedColumns returns the mapped columns that the publication omits, and whether the outbox needs one of them.
// needed means that the mapping cannot be bound without them. The table must be in tables.
func unpublishedColumns(outboxes []*source.Outbox, pub publication, tables map[string]*tableFacts, name string) (missing []string, needed bool) {
	columns, t := pub.tables[name], tables[name]
	if len(columns) == 0 {
		return nil, false
	}

	shown := slices.DeleteFunc(slices.Clone(t.columns), func(c event.Column) bool { return !slices.Contains(columns, c.Name) })
	for _, o := range outboxes {
		if o.Table.Name != name {
			continue
		}
		all, err := o.Table.BindColumns(t.columns)
		if err != nil {
			return nil, false // reported by the check "columns"
		}
		sent, err := o.Table.BindColumns(shown)
		missing = slices.DeleteFunc(all.Mapped(), func(c string) bool { return slices.Contains(sent.Mapped(), c) })
		needed = err != nil
	}
	return missing, needed
}

// statements splits SQL into one step for each statement.
func statements(sql string) (steps []Step) {
	for sql != "" {
		var statement string
		statement, sql, _ = pgquote.Cut(sql, ";")
		statement = strings.TrimSpace(statement)
		if statement != "" {
			steps = append(steps, step(SQL, "%s", statement))
		}
	}
	return steps
}

// unneededChanges checks for changes that the publication sends and the bridge does not need.
func (f *Facts) unneededChanges(ctx context.Context) (all []Finding) {
	p := f.publication
	if breaks := f.unidentified(); len(breaks) > 0 || p.delete || p.truncate {
		all = append(all, f.moreThanNeeded(breaks))
	}

	var foreign []string
	for table := range p.tables {
		if !slices.Contains(f.slot.Tables, table) {
			foreign = append(foreign, table)
		}
	}
	if len(foreign) > 0 {
		all = append(all, f.moreThanOutboxes(ctx, foreign))
	}
	return all
}

// moreThanOutboxes returns the finding for a publication that has other tables too. It sorts tables in place.
func (f *Facts) moreThanOutboxes(ctx context.Context, tables []string) Finding {
	slices.Sort(tables)
	n := len(tables)
	shown := tables[:min(n, 5)]
	finding := found(Warn, fmt.Sprintf("%s (%s): the bridge receives %s rows and ignores them",
		units.Count(n, "table in it is not an outbox", "tables in it are not outboxes"), strings.Join(shown, ", "), units.Agree(n, "its", "their")))
	finding.Why = "both sides do useless work, and the index in Tidegate-Position counts these rows too"

	readers := f.otherReaders()
	switch {
	case len(readers) > 0:
		finding.Seen += fmt.Sprintf("; slot %s may read them through this publication, so %s must stay in it",
			strings.Join(readers, ", "), units.Agree(n, "the table", "they"))
		finding.Fix = ownPublication(f.slot.Publication)
	case f.publication.all:
		finding.Fix = ownPublication(f.slot.Publication)
	default:
		finding.Fix = []Step{dropOthers(ctx, f.sql, f.slot)}
	}
	return finding
}

// dropOthers returns the step that removes other tables from the publication. It names them as they were added: a partition that is
// published through its parent cannot be removed.
func dropOthers(ctx context.Context, sql *pgx.Conn, slotCfg slot.Config) Step {
	const query = `SELECT coalesce(string_agg(format('ONLY %I.%I', n.nspname, c.relname), ', ' ORDER BY c.oid), '')
		FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid JOIN pg_class c ON c.oid = r.prrelid JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE p.pubname = $1 AND NOT EXISTS (SELECT FROM pg_class o JOIN pg_namespace s ON s.oid = o.relnamespace
			WHERE s.nspname || '.' || o.relname = ANY ($2) AND (o.oid = c.oid OR c.oid IN (SELECT relid FROM pg_partition_ancestors(o.oid))))`
	var tables string
	if err := sql.QueryRow(ctx, query, slotCfg.Publication, slotCfg.Tables).Scan(&tables); err != nil || tables == "" {
		return step(Do, "make the publication list only the outboxes, with publish_via_partition_root = true")
	}
	return step(SQL, "ALTER PUBLICATION %s DROP TABLE %s", pgquote.Ident(slotCfg.Publication), tables)
}

func ownPublication(pubName string) []Step {
	return []Step{step(Config, "slot.publication: %s_outbox", pubName), step(Do, "use a publication for the outboxes only, and create the slot after it")}
}

// unidentified returns the tables whose UPDATE or DELETE PostgreSQL refuses, because they are published without a replica identity.
// Only the identity of tables in the configuration is known here.
func (f *Facts) unidentified() (tables []string) {
	needsIdentity := f.publication.update || f.publication.delete
	for table := range f.publication.tables {
		t := f.tables[table]
		if needsIdentity && t != nil && t.exists && t.lacksIdentity() {
			tables = append(tables, table)
		}
	}
	slices.Sort(tables)
	return tables
}

// moreThanNeeded returns the finding for a publication that sends deletes or truncates, or that breaks statements on some tables.
func (f *Facts) moreThanNeeded(breaks []string) Finding {
	fix := []Step{publishOnly(f.slot.Publication, f.publication.update && len(breaks) == 0)}
	if len(f.otherReaders()) > 0 { // they may need the updates
		fix = ownPublication(f.slot.Publication)
		for _, table := range breaks {
			fix = append(fix, step(SQL, "ALTER TABLE %s REPLICA IDENTITY FULL", pgquote.Table(table)))
		}
	}

	if len(breaks) > 0 {
		finding := found(Fail, fmt.Sprintf("it publishes updates or deletes, and %s has no replica identity", strings.Join(breaks, ", ")), fix...)
		finding.Fix = append(finding.Fix, aside("or give the table a primary key, which needs no change of the publication"))
		finding.Why = "PostgreSQL refuses the application's own UPDATE and DELETE there (cannot delete from table … because it does not have a replica identity)"
		return finding
	}
	finding := found(Warn, "it publishes more than inserts and updates: the bridge receives the other changes and ignores them", fix...)
	finding.Why = "the bridge does not need them, and if a table loses its primary key, PostgreSQL refuses the application's own deletes"
	return finding
}
