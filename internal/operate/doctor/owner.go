package doctor

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkOwner reports what run would find out about another owner of the source, the slot or the polled rows, or about
// other message ids that they had. That includes marks that may be another relay's.
func checkOwner(ctx context.Context, f *Facts) []Finding {
	if f.asOperator {
		return one(couldNotCheck("whether the source has another owner, because this is not the bridge's user", nil, asBridge()))
	}

	err := start.OwnerError(ctx, f.source, f.sql, f.nats, f.server)
	if err == nil {
		err = earlier.In(f.source, f.nats).CheckIDs(ctx, f.sql)
	}
	switch {
	case errorpolicy.IsCoded(err):
		return one(found(Fail, oneLine(err), step(Do, "%s", exitcode.Hint(err))))
	case err != nil:
		return one(couldNotCheck("whether the source has another owner", err))
	}
	return one(checkMarks(ctx, f))
}

// checkMarks fails if an operator has to say who has marked the rows of a polled outbox.
func checkMarks(ctx context.Context, f *Facts) Finding {
	isLocked := func(o *source.Outbox) bool { return f.lockOn(o) != nil }
	if f.polls() && slices.ContainsFunc(f.source.Kept(), isLocked) {
		return ok("no other environment was found; the marks were not checked, because an outbox is locked")
	}

	switch err := earlier.In(f.source, f.nats).CheckDecided(ctx, f.sql); {
	case errorpolicy.IsCoded(err):
		undecided := found(Fail, oneLine(err), step(Do, "%s", exitcode.Hint(err)))
		undecided.Why = "a wrong guess would either publish the marked rows again, or leave their events lost"
		return undecided
	case err != nil:
		return couldNotCheck("who has marked the published rows", err)
	}
	return ok("no other environment was found")
}
