package verify

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

var errUnstarted = errors.New("no first start has recorded")

// unstarted returns the tables with which no bridge is known to have started. cp may be nil.
//
// A start first records which rows need no message, and then that it publishes the table. So call unstarted before those records are read.
// Otherwise a start that ends between the two readings would go unnoticed.
func (v *verifying) unstarted(ctx context.Context, cp *publish.Checkpoint) (map[string]bool, error) {
	tables := map[string]bool{}
	known, err := history.CatalogOf(cp)
	if err != nil && !v.Source.Polls() {
		return nil, errorpolicy.FromNATS(err)
	}
	added := unsent.Added(v.Source, known)
	for _, o := range v.Source.Kept() {
		if !v.Source.Polls() {
			tables[o.Table.Name] = cp == nil || added[o]
			continue
		}
		polled, err := v.wasPolled(ctx, o)
		if err != nil {
			return nil, err
		}
		tables[o.Table.Name] = !polled
	}
	return tables, nil
}

// wasPolled reports whether a poller has started with an outbox. Only a start records the outbox's mapping, so a damaged record shows one too.
func (v *verifying) wasPolled(ctx context.Context, o *source.Outbox) (bool, error) {
	mapping, err := v.store().MappingOf(ctx, v.sourceName(), o.Table.Name)
	if kvrecord.Damage(err) != nil {
		return true, nil //nolint:nilerr // the record's existence is the answer
	}
	return mapping != "", err
}

// checkUnstarted keeps a repair away from a table whose missing rows may need no message. Only the table's first start records which rows those
// are. For example, an old relay has sent and marked a million rows. Before the start they look lost, and a repair would send them all again.
//
// It returns nil if the repair can go on with other tables. cp may be nil.
func (v *verifying) checkUnstarted(unstarted map[string]bool, cp *publish.Checkpoint, found *missing.Found) error {
	wantsMarked := v.o.Window.FromID != "" // such a window has these rows after the start too
	isFirstSlot := cp == nil && !v.Source.Polls()

	for i := range found.Tables {
		t := &found.Tables[i]
		var err error
		switch {
		case !unstarted[t.Table]:
		case t.Marked > 0 && !wantsMarked:
			err = v.failUnstarted(t.Table, "which rows another relay has sent")
		case isFirstSlot && found.MayLackSkipped(i):
			err = v.failUnstarted(t.Table, "which rows slot.snapshot: skip leaves out")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *verifying) failUnstarted(table, unknown string) error {
	return v.o.Failures.leaveOut(v.Source, table, &exitcode.Error{
		Code: exitcode.Found,
		Err:  fmt.Errorf("repair %s: none of its rows was published, because %w %s", table, errUnstarted, unknown),
		Hint: "start the bridge with tidegate run, and repeat this command when it is ready. If it has published this outbox before, " +
			incident.Command + " shows what can be restored",
	})
}
