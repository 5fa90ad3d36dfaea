package doctor

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkStatusIndex offers the index with which the bridge finds rows that were set to pending again.
func checkStatusIndex(_ context.Context, f *Facts) []Finding {
	all := f.eachOutbox(statusIndexOf)
	if len(all) == 0 {
		return one(ok("no outbox keeps rows with a status column"))
	}
	return all
}

func statusIndexOf(ctx context.Context, f *Facts, _ int, o *source.Outbox) []Finding {
	if o.Spec().MarkColumn() == "" || o.Replayable() != nil {
		return nil
	}
	if locked := f.lockOn(o); locked != nil {
		return locked
	}
	return one(f.statusIndex(ctx, o))
}

func (f *Facts) statusIndex(ctx context.Context, o *source.Outbox) Finding {
	if f.lacksCheckpoint() {
		return ok("none is needed before the first start")
	}

	t := f.described.Fitting(o)
	if t == nil {
		return couldNotCheck("its indexes", f.tablesErr)
	}
	counter := unsent.Counter{Source: f.source, Timeout: gatherTimeout}
	create, err := counter.LackingIndexes(ctx, f.sql, f.nats, o, t)
	if err != nil {
		return couldNotCheck("its indexes", err)
	}
	if len(create) == 0 {
		return ok("it needs no further index")
	}

	var fix []Step
	for _, sql := range create {
		fix = append(fix, step(SQL, "%s", sql))
	}
	return found(Warn, "no index finds old rows that are set to pending again", fix...)
}
