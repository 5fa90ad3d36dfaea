package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/slot"
)

func checkFollowing(ctx context.Context, f *Facts) []Finding {
	all := f.following(ctx)
	for _, table := range f.slot.FeatureTables {
		all = append(all, breaksOn18(ctx, f.sql, f.server, table, f.slot.Features)...)
	}
	return all
}

// following runs the check that run makes: the features' changes must be published, and in a way that does not
// break the application's own statements. It creates and changes nothing.
func (f *Facts) following(ctx context.Context) []Finding {
	name := f.slot.Features
	if name == "" {
		return one(ok("no outbox has geometry: wal"))
	}

	_, err := slot.EnsureFeatures(ctx, f.sql, f.slot, false)
	var (
		drift   *slot.DriftError
		refused *slot.RefusedError
	)
	switch {
	case err == nil:
		return one(ok("publication %s includes all changes of the feature tables", name))
	case errors.As(err, &refused):
		return one(found(Fail, refused.Seen, followingFix(refused)...).of(cmp.Or(refused.Table, refused.Check)))
	case !errors.As(err, &drift):
		return one(couldNotCheck("publication "+name, err))
	}

	p, err := readPublication(ctx, f.sql, name)
	absent := err == nil && !p.exists
	runMayCreate := f.server.Slot == nil && whyCannotPublish(f.config, f.database, f.tables, f.slot.FeatureTables) == ""
	if absent && runMayCreate {
		return one(ok("publication %s does not exist yet: tidegate run creates it, before the slot", name))
	}
	fix := append(f.identifyFeatures(ctx), f.driftFix("slot.features_publication", drift)...)
	return one(found(Fail, fmt.Sprintf("publication %s: %s", name, drift.Seen), fix...))
}

// identifyFeatures returns the steps that give REPLICA IDENTITY FULL to the tables that are yet to join the publication, as init --sql does.
func (f *Facts) identifyFeatures(ctx context.Context) []Step {
	query := `WITH features (wanted) AS (` + pgcatalog.OIDsOf("$1::text[]") + `)
		SELECT ARRAY(SELECT format('ALTER TABLE %s REPLICA IDENTITY FULL', (pg_identify_object('pg_class'::regclass, c.oid, 0)).identity)
			FROM features, LATERAL (` + pgcatalog.Parts("wanted") + `) t JOIN pg_class c ON c.oid = t.id
			WHERE c.relkind IN ('r', 'p') AND c.relreplident <> 'f' AND ` + pgcatalog.FeaturesNotFull("wanted", "$2", "TABLE features") + ` IS NULL
				AND NOT EXISTS (SELECT FROM pg_publication p WHERE pubname = $3 AND ` + pgcatalog.Holds("p", "wanted") + `)
			ORDER BY wanted, c.oid <> wanted, c.oid)`
	var identities []string
	// After an error, the check of the previous place still advises the same.
	_ = f.sql.QueryRow(ctx, query, f.slot.FeatureTables, f.slot.Publication, f.slot.Features).Scan(&identities)
	return setIdentities(identities)
}

// followingFix returns the fix for a feature table whose changes cannot be followed. A missing replica identity can be
// fixed at once.
func followingFix(refused *slot.RefusedError) []Step {
	if !refused.NoReplicaIdentity {
		return stepsOf(refused.Fix, refused.FixIsSQL)
	}
	table := refused.Table
	return []Step{
		step(Do, "give %s a primary key. If it cannot have one, run the next statement instead: every change then writes the whole old row to the WAL. %s",
			table, sqlcaution.FullBlocksUpdates),
		step(SQL, "ALTER TABLE %s REPLICA IDENTITY FULL", pgquote.Table(table)),
	}
}
