package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkFeatures looks up feature 0, which need not exist, and some real features, in the same way as run looks up features.
func checkFeatures(_ context.Context, f *Facts) []Finding {
	all := f.eachOutbox(func(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
		if o.Features == nil {
			return nil
		}
		if o.IsDropped() {
			return one(notChecked("the table does not exist (table)"))
		}
		return withRealGeometries(ctx, f.sql, f.config, f.tables, o, f.features(ctx, i, o).of(o.Features.Table))
	})
	all = append(all, f.eachOutbox(pairingOf)...)
	if len(all) == 0 {
		return one(ok("no outbox uses geometry look-ups"))
	}
	return all
}

// features judges the look-ups of outbox i by a trial. The facts of the table only add a warning, or explain why the trial has failed.
func (f *Facts) features(ctx context.Context, i int, o *source.Outbox) Finding {
	name := o.Features.Table
	t := f.tables[name]
	if t == nil {
		t = &tableFacts{}
	}

	trial, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	away, err := source.TryLookup(trial, f.config, o.Features)

	var missing []privilege.Grant
	if err != nil {
		missing = missingToLookUp(ctx, f.sql, o.Features, t)
	}

	switch {
	case err == nil && away != "":
		return found(Warn, "look-ups use the primary, as the server of postgres.lookup_url does not answer: "+away,
			step(Do, "restore that server, correct postgres.lookup_url, or look up on the primary only"), step(Config, `postgres.lookup_url: ""`))
	case err == nil && lacksIndexOn(t, o.Features.ID):
		return found(Warn, fmt.Sprintf("no index begins with %s: every look-up scans the whole table", strings.Join(o.Features.ID, " or ")),
			step(SQL, "CREATE INDEX ON %s (%s)", pgquote.Table(name), pgquote.Idents(o.Features.ID...)))
	case err == nil:
		return ok("geometry can be looked up")
	case isLastingAnswer(err):
		return found(Fail, "PostgreSQL refuses each "+oneLine(err), step(Do, "%s", fixLastingAnswer(err)))
	case exitcode.Code(err) == exitcode.Unexpected: // no answer in time
		return couldNotCheck("whether geometry can be looked up", err)
	case t.rowSecurity:
		return found(Fail, fmt.Sprintf("row security may hide features from role %s: the bridge refuses to read them, because a hidden feature looks like a deleted one", f.database.role),
			seeEverything(f.database.role))
	case len(missing) > 0:
		return found(Fail, fmt.Sprintf("role %s may not read it", f.database.role), granting(missing)...)
	case errors.Is(err, lookup.ErrNoPostGIS):
		return found(Fail, "the database has no PostGIS", step(SQL, "CREATE EXTENSION postgis"))
	case !t.exists && len(t.columns) == 0: // a view has only columns
		return noTable(name, "the table does not exist", fmt.Sprintf("outboxes[%d].feature.table", i))
	}

	if closed, is := closedPostGIS(ctx, f.sql, f.database.role); is {
		return closed
	}
	return found(Fail, oneLine(err), fixFeature(i, o.Features, t, exitcode.Hint(err))...)
}

// missingToLookUp returns the grants that the role lacks on a feature table, and with them those for PostGIS. It returns none if the role
// may read the columns of a look-up, or if the server does not answer.
func missingToLookUp(ctx context.Context, sql *pgx.Conn, l *lookup.Table, t *tableFacts) []privilege.Grant {
	columns := slices.DeleteFunc(l.Columns(), func(name string) bool { return !t.has(name) })
	if own, _ := privilege.MissingToRead(ctx, sql.PgConn(), l.Table, columns); len(own) == 0 {
		return nil
	}
	all, _ := privilege.MissingToRead(ctx, sql.PgConn(), l.Table, columns, privilege.ToRead(privilege.SpatialReferences)...)
	return all
}

// closedPostGIS returns a finding, and true, if the role lacks a grant without which PostGIS transforms no geometry for it.
func closedPostGIS(ctx context.Context, sql *pgx.Conn, role string) (Finding, bool) {
	missing, _ := privilege.Missing(ctx, sql.PgConn(), privilege.ToRead(privilege.SpatialReferences))
	return found(Fail, fmt.Sprintf("role %s may not use PostGIS", role), granting(missing)...), len(missing) > 0
}

// isLastingAnswer reports whether the server has answered a look-up with an error that the bridge retries, but that does not pass by itself. Examples
// are a missing library, and a materialized view that was never filled.
func isLastingAnswer(err error) bool {
	const systemError = "58"
	return strings.HasPrefix(pgerr.Code(err), systemError) || pgerr.Is(err, pgerr.ObjectNotInPrerequisiteState, pgerr.FeatureNotSupported)
}

func fixLastingAnswer(err error) string {
	if pgerr.Is(err, pgerr.UndefinedFile) {
		return "let the server's administrator restore that file. If it is the library of an older PostGIS, a superuser can run ALTER EXTENSION postgis UPDATE instead"
	}
	return "correct that in PostgreSQL; the bridge then goes on by itself"
}

// fixFeature returns the fix for a table without the version column. Any other error has to be resolved by hand, so its hint is
// returned.
func fixFeature(i int, l *lookup.Table, t *tableFacts, hint string) []Step {
	if t.exists && l.Version != "" && !t.has(l.Version) {
		return []Step{
			step(Do, "if a column holds the version, set outboxes[%d].feature.version to it; otherwise add one", i),
			step(SQL, "ALTER TABLE %s ADD COLUMN %s bigint NOT NULL DEFAULT 1", pgquote.Table(l.Table), pgquote.Ident(l.Version)),
		}
	}
	return []Step{step(Do, "%s", hint)}
}

func lacksIndexOn(t *tableFacts, key []string) bool {
	return t.exists && !slices.ContainsFunc(key, t.indexes.Find)
}
