package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"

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
	return one(found(Fail, fmt.Sprintf("publication %s: %s", name, drift.Seen), f.driftFix("slot.features_publication", drift)...))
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
