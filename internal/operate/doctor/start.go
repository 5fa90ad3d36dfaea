package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkStart reports how run would start, and an open gap.
func checkStart(ctx context.Context, f *Facts) []Finding {
	return append(f.start(ctx), f.openGap(ctx)...)
}

// start returns one finding about how run would start, from run's own code. A cause that another check reports gives "not checked", with the name
// of that check in parentheses.
func (f *Facts) start(ctx context.Context) []Finding {
	if f.lostSlot() != nil {
		return one(notChecked("the slot is lost (slot)"))
	}
	if f.server.Slot != nil && !f.usableSlot() {
		return one(notChecked("the slot cannot be used (slot)"))
	}
	if f.sourceNameErr != nil {
		return one(notChecked("source.name may be wrong (history)"))
	}

	if err := start.Refusal(ctx, f.source, f.sql, f.nats, f.server, f.stored); err != nil {
		return f.refusedStart(err)
	}

	switch {
	case f.checkpoint != nil && !history.IsIntention(f.checkpoint):
		return one(ok("tidegate run resumes from the checkpoint at LSN %s", f.checkpoint.Confirmable))
	case f.server.Slot != nil:
		return one(ok("tidegate run starts at slot %s", f.slot.Slot))
	}
	return one(ok("tidegate run creates slot %s and starts there", f.slot.Slot))
}

// refusedStart returns the finding for the error with which run would not start.
// Particular errors come first. For the others, the exit code chooses the fix: Usage is taken for existing rows without slot.snapshot, and
// Postgres for an outbox that the role may not read.
func (f *Facts) refusedStart(err error) []Finding {
	var missing *slot.MissingSlotError
	switch {
	case isTimeout(err):
		return one(couldNotCheck("how tidegate run would start", err))
	case slices.ContainsFunc(f.source.Tables, func(o *source.Outbox) bool { return errors.Is(err, o.Refused) }):
		return one(notChecked("a table cannot be published (changes)"))
	case errors.As(err, &missing) && f.checkpoint == nil:
		return one(found(Fail, fmt.Sprintf("slot %s does not exist, and slot.create is false", f.slot.Slot),
			makeSlot(f.slot.Slot)))
	case errors.Is(err, start.ErrPublishedBefore):
		return one(found(Fail, oneLine(err), step(Config, "slot.snapshot: skip"), step(Do, "%s", exitcode.Hint(err))))
	case exitcode.Code(err) == exitcode.Usage:
		return one(found(Fail, oneLine(err), append(f.publishOlder(), step(Do, "%s", exitcode.Hint(err)))...))
	case exitcode.Code(err) == exitcode.SlotLost:
		return one(found(Fail, oneLine(err), f.replaceSlot()...))
	case exitcode.Code(err) == exitcode.Postgres:
		return one(found(Fail, oneLine(err), readOutboxes(f.outboxes, f.database.role, f.tables)...))
	}
	return one(found(Fail, oneLine(err), step(Do, "%s", exitcode.Hint(err))))
}

// readOutboxes returns the steps that let the role read every outbox.
func readOutboxes(outboxes []*source.Outbox, role string, tables map[string]*tableFacts) []Step {
	var all tableFacts
	for _, o := range outboxes {
		if t := tables[o.Table.Name]; t != nil && t.exists {
			all.missing = append(all.missing, t.missing...)
			all.rowSecurity = all.rowSecurity || t.rowSecurity
		}
	}
	return letReadAll(role, &all)
}

// letReadAll returns the steps that let the role read a table, and the rows that row security hides.
func letReadAll(role string, t *tableFacts) []Step {
	fix := granting(t.missing)
	if t.rowSecurity {
		fix = append(fix, seeEverything(role))
	}
	return fix
}
