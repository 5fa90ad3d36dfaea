package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// generatedColumns returns a finding for each mapped column of outbox i that the slot does not send because it is generated.
func generatedColumns(ctx context.Context, sql *pgx.Conn, polls bool, pubName string, i int, t *event.Table) (all []Finding) {
	if polls {
		return nil
	}
	unsent, err := source.UnsentColumns(ctx, sql, pubName, t)
	if err != nil {
		return one(couldNotCheck("the generated columns", err).of(t.Name))
	}
	for _, c := range unsent {
		if !c.Generated { // the check of the publication reports it
			continue
		}
		why, or := "without it no row can be published (exit 7)", fmt.Sprintf("change outboxes[%d].columns", i)
		if !c.Needed {
			// Such a column has its default name, which is that of its key, except for aggregate_version.
			key := strings.TrimPrefix(c.Name, "aggregate_")
			why = "events from the slot lack its value, although copied and repaired events have it"
			or = fmt.Sprintf(`publish all events without it: set outboxes[%d].columns.%s to ""`, i, key)
		}
		finding := found(Fail, "column "+c.Name+" is generated, and the slot does not send it",
			step(Do, "make it an ordinary column that the application or a BEFORE INSERT trigger fills, or %s", or),
			aside("or, from PostgreSQL 18 on and for a stored column, give the publication publish_generated_columns = stored"))
		finding.Why = why
		all = append(all, finding.of(t.Name))
	}
	return all
}
