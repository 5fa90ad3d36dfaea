package doctor

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// checkUncaptured returns the tables with changes that have no event. Partitions count as their table.
func checkUncaptured(ctx context.Context, f *Facts) []Finding {
	tables, err := capture.ReadUncaptured(ctx, f.sql)
	var all []Finding
	for _, t := range tables {
		seen := fmt.Sprintf("changes without an event in tidegate.uncaptured: %d", t.Changes)
		fix := step(Do, "remove the cause in its column problem, then %s", capture.Again(t.Table))
		if t.Table == "" { // the table was dropped
			fix = step(SQL, "DELETE FROM tidegate.uncaptured_rows WHERE relation NOT IN (SELECT oid FROM pg_class)")
		} else if t.MayBeTruncate {
			seen, fix = seen+", "+capture.AsTruncate, step(Do, "%s", capture.TruncateFix)
		}
		all = append(all, found(Warn, seen, fix).of(t.Table))
	}

	switch {
	case pgerr.Is(err, pgerr.UndefinedTable): // the database has no capture triggers
		return nil
	case err != nil:
		return one(couldNotCheck("tidegate.uncaptured", err))
	case len(all) == 0:
		return one(ok("every captured change has its event"))
	}
	return all
}
