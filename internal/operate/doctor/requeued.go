package doctor

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkStatusIndex offers the index with which the bridge finds rows that were set to pending again.
func checkStatusIndex(ctx context.Context, f *Facts) []Finding {
	var all []Finding
	for _, o := range f.source.Outboxes {
		if o.Spec().MarkColumn() != "" && o.Replayable() == nil {
			all = append(all, f.statusIndex(ctx, o).of(o.Table.Name))
		}
	}
	if len(all) == 0 {
		return one(ok("no outbox keeps rows with a status column"))
	}
	return all
}

func (f *Facts) statusIndex(ctx context.Context, o *source.Outbox) Finding {
	if f.lacksCheckpoint() {
		return ok("none is needed before the first start")
	}

	t, err := o.Fitting(ctx, f.sql)
	if t == nil {
		return couldNotCheck("its indexes", err)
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
