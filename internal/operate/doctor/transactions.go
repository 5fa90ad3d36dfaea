package doctor

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkTransactions warns of open transactions that have written, and are at least Options.LongTransaction old. A slot cannot be created before
// they end, and an existing slot retains all WAL since they began. Those whose age the role cannot see have Age 0, and share one unknown finding.
func checkTransactions(ctx context.Context, f *Facts) []Finding {
	open, err := slot.Blockers(ctx, f.sql, 0)
	if err != nil {
		return one(couldNotCheck("open transactions", err))
	}

	var all []Finding
	var hidden []slot.Blocker // oldest first
	for _, b := range open {
		long := b.Age >= f.options.longTransaction()
		switch {
		case b.Prepared != "" && long: // its coordinator may have promised to commit it
			all = append(all, found(Warn, b.String(), step(Do, "finish it as its transaction manager decided: COMMIT PREPARED %s, or ROLLBACK PREPARED %[1]s", pgquote.Literal(b.Prepared))))
		case long:
			all = append(all, found(Warn, b.String(),
				step(Do, "find out whose transaction it is, and let it end. If its work may be rolled back, pg_terminate_backend(%d) ends it", b.PID)))
		case b.Prepared == "" && b.Age == 0:
			hidden = append(hidden, b)
		}
	}

	if len(hidden) > 0 {
		what := "how long the transaction of " + hidden[0].String() + " has been open"
		if n := len(hidden) - 1; n > 0 {
			what += " (and " + units.Count(n, "younger one", "younger ones") + ")"
		}
		all = append(all, couldNotCheck(what, nil, letMonitor(f.database.role)...))
	}

	if len(all) > 0 {
		return all
	}
	return one(ok("no writing transaction has been open for %s", f.options.longTransaction().Round(time.Second)))
}
