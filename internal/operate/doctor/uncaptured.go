package doctor

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// checkUncaptured returns the tables with changes that have no event. Partitions count as their table.
func checkUncaptured(ctx context.Context, f *Facts) []Finding {
	const query = `SELECT coalesce(n.nspname || '.' || c.relname, ''), count(*)
		FROM tidegate.uncaptured_rows AS u LEFT JOIN pg_class AS c ON c.oid = coalesce(pg_partition_root(u.relation), u.relation)
		LEFT JOIN pg_namespace AS n ON n.oid = c.relnamespace GROUP BY 1 ORDER BY 1`

	var all []Finding
	var name string
	var changes int
	rows, err := f.sql.Query(ctx, query)
	if err == nil {
		_, err = pgx.ForEachRow(rows, []any{&name, &changes}, func() error {
			fix := step(Do, "remove the cause in its column problem, then run tidegate migrate capture %s with the options of the first run", shquote.Word(name))
			if name == "" { // the table was dropped
				fix = step(SQL, "DELETE FROM tidegate.uncaptured_rows WHERE relation NOT IN (SELECT oid FROM pg_class)")
			}
			all = append(all, found(Warn, fmt.Sprintf("changes without an event in tidegate.uncaptured: %d", changes), fix).of(name))
			return nil
		})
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
