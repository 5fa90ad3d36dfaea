package verify

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

// unstarted returns the tables with which no bridge is known to have started. cp may be nil.
//
// A start first records which rows need no message, and then that it publishes the table. So call unstarted before those records are read.
// Otherwise a start that ends between the two readings would go unnoticed.
func (v *verifying) unstarted(ctx context.Context, cp *publish.Checkpoint) map[string]bool {
	tables := map[string]bool{}
	added := unsent.Added(v.Source, cp)
	for _, o := range v.Source.Kept() {
		if v.Source.Polls() {
			tables[o.Table.Name] = !v.mayBePolled(ctx, o)
		} else {
			tables[o.Table.Name] = cp == nil || added[o]
		}
	}
	return tables
}

// checkUnstarted returns an error if a repair would publish rows that the first start with their table may yet leave out. For example, an old
// relay has sent and marked a million rows. Until a start has recorded that, they look like rows whose messages were lost. cp may be nil.
func (v *verifying) checkUnstarted(unstarted map[string]bool, cp *publish.Checkpoint, found *missing.Found) error {
	w := v.o.Window
	wantsMarked, wantsSkipped := w.FromID != "", w.Bounded() // such a window has these rows after the start too
	willSkip := cp == nil && !v.Source.Polls() && v.Source.Config.Slot.Snapshot == "skip"

	for i := range found.Tables {
		t := &found.Tables[i]
		mayBeSkipped := willSkip && t.Missing > 0 && t.Messages == 0 // a message would separate the skipped rows from the later ones
		switch {
		case !unstarted[t.Table]:
		case t.Marked > 0 && !wantsMarked:
			return unstartedError(t.Table, "which rows another relay has sent")
		case mayBeSkipped && !wantsSkipped:
			return unstartedError(t.Table, "which rows slot.snapshot: skip leaves out")
		}
	}
	return nil
}

func unstartedError(table, unknown string) error {
	return &exitcode.Error{
		Code: exitcode.Found,
		Err:  fmt.Errorf("repair %s: nothing was published, because no first start has recorded %s", table, unknown),
		Hint: "start the bridge with tidegate run, and repeat this command when it is ready. If it has published this outbox before, " +
			incident.Command + " shows what can be restored",
	}
}
