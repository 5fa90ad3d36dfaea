package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/errkind"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkChanges checks each table of tables[] with run's own code.
func checkChanges(ctx context.Context, f *Facts) (all []Finding) {
	for i, o := range f.bridge.Resources.Source.Tables {
		all = append(all, f.changes(ctx, i, o).of(o.Changes.Table))
		if o.Shape != nil && o.Shape.LackingValue() != "" {
			finding := found(Warn, o.Shape.LackingValue(), step(Do, "correct tables[%d].only, unless a migration will add the value", i))
			finding.Why = "the value selects no row; if it was renamed, the table is suspended"
			all = append(all, finding.of(o.Changes.Table))
		}
		all = append(all, f.breaksOn18(ctx, o.Changes.Table, f.config.Slot.TablesPublication)...)
	}
	return all
}

func (f *Facts) changes(ctx context.Context, i int, o *source.Outbox) Finding {
	var refused *slot.RefusedError
	switch {
	case errors.As(o.Refused, &refused):
		return found(Fail, refused.Seen, stepsOf(refused.Fix, errkind.FixIsSQL.Is(o.Refused))...)
	case o.Shape == nil:
		return unseen("the table", f.tablesErr)
	}
	published := f.changesPublished(ctx, o)
	r, err := catalog.ReadRelation(ctx, f.sql, o.Changes.Table)
	switch {
	case published.Level != OK:
	case err != nil:
		return unseen("the table", err)
	case !o.Shape.Full && r.PrefersKey && o.Places == nil && !r.Parts[0].Full:
		published.Seen += "; messages have no previous, which needs REPLICA IDENTITY FULL"
	case !o.Shape.Full && r.NotFull == "":
		finding := found(Warn, "its replica identity is not FULL", statements(r.FullSQL())...)
		finding.Why = "messages lack previous values and large unchanged ones; if its key is dropped, the application's UPDATE and DELETE fail"
		if o.Places != nil || o.Shape.NeedsOldRow() && len(r.Parts) > 1 {
			finding.Seen, finding.Why = "an empty partition lacks REPLICA IDENTITY FULL", "its first row will suspend the table"
		}
		return finding
	case o.Places != nil && r.Column(o.Places.Geom).NoSRID:
		published.Seen += fmt.Sprintf("; geometries without an SRID are read as %d (tables[%d].assume_srid)", o.Changes.AssumeSRID, i)
	}
	return published
}

// breaksOn18 warns of a generated column in the replica identity of a table or its partitions. An upgrade leaves the publication
// without publish_generated_columns, and PostgreSQL 18 then refuses updates.
func (f *Facts) breaksOn18(ctx context.Context, table, publication string) []Finding {
	if f.server.Version >= 180000 {
		return nil
	}
	var column string
	query := `SELECT coalesce(min(` + pgcatalog.Unidentified("t.id", "'n'") + `), '') FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
		LATERAL (` + pgcatalog.Parts("c.oid") + `) t WHERE n.nspname = $1 AND c.relname = $2`
	schema, name, _ := strings.Cut(table, ".")
	if err := f.sql.QueryRow(ctx, query, schema, name).Scan(&column); err != nil {
		return one(unseen("its generated columns", err).of(table))
	}
	if column == "" {
		return nil
	}
	finding := found(Warn, "after an upgrade to PostgreSQL 18, the application's UPDATE and DELETE will fail because of generated column "+column,
		step(Do, "nothing now. Right after the upgrade, before the application writes, run the SQL of tidegate init --sql, "+
			"which gives publication %s publish_generated_columns = stored; see docs/incidents/major-upgrade.md", publication))
	finding.Why = "the column is part of the replica identity, as all are with FULL, and PostgreSQL 18 requires that the publication sends it"
	return one(finding.of(table))
}

// changesPublished checks that the tables' publication sends every change of a table, or that run can add it.
func (f *Facts) changesPublished(ctx context.Context, o *source.Outbox) Finding {
	in, err := catalog.ReadMembership(ctx, f.sql, o.Shape, f.config.Slot.TablesPublication, f.slot.Publication, f.slot.Features)
	switch why := f.mayNotPublish([]string{o.Changes.Table}); {
	case err != nil:
		return unseen("whether the publication includes the table", err)
	case in.Seen == "":
		return ok("every change is published")
	case in.Absent && why == "":
		return ok("%s: the next start of tidegate run adds it", in.Seen)
	case in.Absent:
		in.Seen += ", and " + why
	case in.Overwrites:
		return found(Fail, in.Seen, f.unlessShared("slot.tables_publication", stepsOf(in.Fix, in.Remedy != catalog.Advice))...)
	}
	return found(Fail, in.Seen, stepsOf(in.Fix, in.Remedy != catalog.Advice)...)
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
func (f *Facts) moveTo(from, to string) (steps []Step) {
	add := func(list string, all []*source.Outbox) {
		for i, o := range all {
			if o.StreamName == from {
				steps = append(steps, step(Config, "%s[%d].stream: %s", list, i, config.InlineYAML(to)))
			}
		}
	}
	add("outboxes", f.outboxes)
	add("tables", f.bridge.Resources.Source.Tables)
	return steps
}
