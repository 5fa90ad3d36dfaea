package doctor

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The fixes below lose no row that is still in an outbox: what the slot or a stream has lost is published from the table.

// replaceSlot returns the steps that create the slot, again or for the first time, and publish the rows that no slot has sent.
func (f *Facts) replaceSlot() []Step {
	if f.mayBePatronis() {
		return f.keepPatroniSlot()
	}
	if f.checkpoint == nil {
		return append(f.leaveSlot(), copyOlder(f.outboxes, f.tables)...)
	}
	return f.recover()
}

func makeSlot(name string) Step {
	return step(SQL, "SELECT pg_create_logical_replication_slot(%s, %s)", pgquote.Literal(name), pgquote.Literal(slot.Plugin))
}

// leaveSlot returns the steps that move the source away from an existing slot, which no checkpoint shows to be its own.
func (f *Facts) leaveSlot() []Step {
	switch {
	case f.server.Slot == nil:
		return nil
	case f.checkpointErr != nil:
		return []Step{step(Do, "first make the checkpoint readable (nats-checkpoint): it shows whether slot %s is this source's", f.slot.Slot)}
	}
	return append(otherSlot(f.slot.Slot, f.server, f.database), step(Do, "find out who uses slot %s: no checkpoint of source %s names it, and it retains WAL until it is read or dropped",
		f.slot.Slot, f.config.Source.Name))
}

// keepsRows reports whether committed rows stay in the outboxes, so that they can be read from there.
func keepsRows(cfg *config.Config) bool {
	return !slices.ContainsFunc(cfg.Outboxes, func(o config.Outbox) bool { return o.Rows == "deleted" })
}

// publishOlder returns the steps with which a first start publishes the rows that already exist. If the slot exists
// too, it no longer shows which rows are older than it. So the bridge creates another slot, unless slot.create is
// false or the slot holds rows that have been deleted from the table.
func (f *Facts) publishOlder() []Step {
	if f.mayBePatronis() {
		return f.keepPatroniSlot()
	}

	mayUseAnotherSlot := f.config.Slot.Create && keepsRows(f.config)
	if f.server.Slot == nil || mayUseAnotherSlot {
		return append(f.leaveSlot(), copyOlder(f.outboxes, f.tables)...)
	}

	if !keepsRows(f.config) {
		return []Step{step(Config, "slot.snapshot: skip")}
	}
	return append(orderRows(f.outboxes, f.tables), step(Config, "slot.snapshot: skip"), step(Command, "tidegate verify --repair --all"))
}

func copyOlder(outboxes []*source.Outbox, tables map[string]*tableFacts) []Step {
	return append(orderRows(outboxes, tables), step(Config, "slot.snapshot: publish"))
}

// orderRows returns the steps that give an order column to each outbox without one, so that rows can be read from it in order.
func orderRows(outboxes []*source.Outbox, tables map[string]*tableFacts) (fix []Step) {
	for i, o := range outboxes {
		fix = append(fix, tables[o.Table.Name].defineOrder(i)...)
	}
	return fix
}

// recover returns the step that leads back from any incident. A recovery may replace the slot and the checkpoint, so it is a command
// only if they belong together.
func (f *Facts) recover() []Step {
	if f.checkpoint != nil && !f.ownsSlot() {
		return []Step{step(Do, "find out whether this database and slot have replaced those of the checkpoint (%s). If so, %s prints a plan; "+
			"if not, set another source.name and slot.name", f.checkpoint.Identity, incident.Command)}
	}
	return []Step{step(Command, "%s --yes", incident.Command)}
}

// openGap warns if NATS has the record of an open gap: rows that the streams may lack after an incident. A damaged record fails the check.
func (f *Facts) openGap(ctx context.Context) []Finding {
	if f.natsErr != nil {
		return nil
	}

	var gap *records.OpenGap
	err := f.refusals.ask(ctx, func(ctx context.Context) (err error) {
		gap, err = records.Of(f.source, f.nats).ReadGap(ctx)
		return err
	})
	if damaged := kvrecord.Damage(err); damaged != nil {
		return one(found(Fail, oneLine(damaged), step(Do, "%s", damaged.Hint)))
	}
	if err != nil || gap == nil { // other checks report a bucket that cannot be read
		return nil
	}
	return one(found(Warn, incident.GapOpen.Incident(gap.String()).What, f.recover()...))
}
