package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkChanges checks each table of tables[] with run's own code.
func checkChanges(ctx context.Context, f *Facts) (all []Finding) {
	for i, o := range f.source.Tables {
		published := f.changes(ctx, i, o).of(o.Changes.Table)
		all = append(all, withRealGeometries(ctx, f.sql, f.config, f.tables, o, published)...)
		if o.Shape != nil && o.Shape.LackingValue() != "" {
			finding := found(Warn, o.Shape.LackingValue(), step(Do, "correct tables[%d].only, unless a migration will add the value", i))
			finding.Why = "the value selects no row; if it was renamed, the table is suspended"
			all = append(all, finding.of(o.Changes.Table))
		}
		all = append(all, breaksOn18(ctx, f.sql, f.server, o.Changes.Table, f.config.Slot.TablesPublication)...)
	}
	return all
}

// changes judges the i-th table: whether run accepts it, whether its changes are published, and what its messages lack.
func (f *Facts) changes(ctx context.Context, i int, o *source.Outbox) Finding {
	if refused, is := errors.AsType[*slot.RefusedError](o.Refused); is {
		if errors.As(o.Refused, new(catalog.UnpreparedError)) {
			return f.unprepared(ctx, o, refused.Seen)
		}
		return refusedTable(refused)
	}
	if o.Shape == nil {
		return couldNotCheck("the table", f.tablesErr)
	}

	published := f.changesPublished(ctx, o)
	r, err := catalog.ReadRelation(ctx, f.sql, o.Changes.Table)
	if published.Level != OK {
		return published
	}
	if err != nil {
		return couldNotCheck("the table", err)
	}

	hasGeometry := o.Places != nil
	if hasGeometry {
		if closed, is := closedPostGIS(ctx, f.sql, f.database.role); is {
			closed.Level = Warn
			closed.Why = "the bridge needs PostGIS for every geometry but a point with SRID 4326"
			return closed
		}
	}
	if !o.Shape.Full {
		keySuffices := r.PrefersKey && !hasGeometry
		if keySuffices && !r.Parts[0].Full {
			published.Seen += "; messages have no previous, which needs REPLICA IDENTITY FULL"
			return published
		}
		if r.NotFull == "" { // nothing speaks against FULL
			return lacksFullIdentity(o, r)
		}
	}

	if hasGeometry && r.Column(o.Places.Geom).NoSRID {
		published.Seen += fmt.Sprintf("; geometries without an SRID are read as %d (tables[%d].assume_srid)", o.Changes.AssumeSRID, i)
	}
	return published
}

// lacksFullIdentity returns the finding for a table that should have REPLICA IDENTITY FULL. If run has accepted a table that
// needs it, only a partition without rows can lack it.
func lacksFullIdentity(o *source.Outbox, r *catalog.Relation) Finding {
	finding := found(Warn, "its replica identity is not FULL", statements(r.FullSQL())...)
	finding.Why = "messages lack previous values and large unchanged ones; if its key is dropped, the application's UPDATE and DELETE fail"

	partitionsNeedIt := o.Shape.NeedsOldRow() && len(r.Parts) > 1
	if o.Places != nil || partitionsNeedIt {
		finding.Seen = "an empty partition lacks REPLICA IDENTITY FULL"
		finding.Why = "its first row will suspend the table"
	}
	return finding
}

// breaksOn18 warns of a generated column in the replica identity of a table or its partitions. An upgrade leaves the publication
// without publish_generated_columns, and PostgreSQL 18 then refuses updates.
func breaksOn18(ctx context.Context, sql *pgx.Conn, server *slot.Server, table, publication string) []Finding {
	if server.Version >= 180000 {
		return nil
	}

	var column string
	query := `SELECT coalesce(min(` + pgcatalog.Unidentified("t.id", "'n'") + `), '') FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
		LATERAL (` + pgcatalog.Parts("c.oid") + `) t WHERE n.nspname = $1 AND c.relname = $2`
	schema, name, _ := strings.Cut(table, ".")
	if err := sql.QueryRow(ctx, query, schema, name).Scan(&column); err != nil {
		return one(couldNotCheck("its generated columns", err).of(table))
	}
	if column == "" {
		return nil
	}

	finding := found(Warn, "after an upgrade to PostgreSQL 18, the application's UPDATE and DELETE will fail because of generated column "+column,
		step(Do, "nothing now. Right after the upgrade, before the application writes, run the SQL of tidegate init --sql, "+
			"which gives publication %s publish_generated_columns = stored; see docs/recovery.md#upgrade-postgresql", publication))
	finding.Why = "the column is part of the replica identity, as all are with FULL, and PostgreSQL 18 requires that the publication sends it"
	return one(finding.of(table))
}

// changesPublished checks that the tables' publication sends every change of a table, or that run can add it.
func (f *Facts) changesPublished(ctx context.Context, o *source.Outbox) Finding {
	in, err := catalog.ReadMembership(ctx, f.sql, o.Shape, f.config.Slot.TablesPublication, f.slot.Publication, f.slot.Features)
	if err != nil {
		return couldNotCheck("whether the publication includes the table", err)
	}
	if in.Seen == "" {
		return ok("every change is published")
	}

	if in.Absent {
		why := whyCannotPublish(f.config, f.database, f.tables, []string{o.Changes.Table})
		if why == "" {
			return ok("%s: the next start of tidegate run adds it", in.Seen)
		}
		if t := f.tables[o.Changes.Table]; in.Remedy == catalog.Alter && t != nil && !t.owner { // CREATE on the database would not help
			why = "role " + f.database.role + " may not add it"
		}
		return f.unprepared(ctx, o, in.Seen+", and "+why)
	}

	fix := stepsOf(in.Fix, in.Remedy != catalog.Advice)
	if in.Overwrites {
		fix = f.unlessShared("slot.tables_publication", fix)
	}
	return found(Fail, in.Seen, fix...)
}

// stepsOf returns the steps of a fix that is either advice, or SQL with an optional comment.
func stepsOf(fix string, isSQL bool) []Step {
	if !isSQL {
		return []Step{step(Do, "%s", fix)}
	}
	if sql, comment, has := pgquote.Cut(fix, "; -- "); has {
		return append(statements(sql), step(Do, "%s", comment))
	}
	return statements(fix)
}

// moveTo returns the steps that send the outboxes and tables of one stream to another.
func moveTo(src *source.Source, outboxes []*source.Outbox, from, to string) (steps []Step) {
	add := func(list string, all []*source.Outbox) {
		for i, o := range all {
			if o.StreamName == from {
				steps = append(steps, step(Config, "%s[%d].stream: %s", list, i, config.InlineYAML(to)))
			}
		}
	}
	add("outboxes", outboxes)
	add("tables", src.Tables)
	return steps
}
