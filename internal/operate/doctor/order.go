package doctor

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/operate/capability"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkOrder says for each outbox what its table allows, and prints the fix for what it lacks.
func checkOrder(_ context.Context, f *Facts) []Finding { return f.eachOutbox(unlessLocked(orderOf)) }

func orderOf(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
	t := f.tables[o.Table.Name]
	if t == nil || t.outbox == nil { // the checks of table and columns report it
		return nil
	}
	lacksMark := t.outbox.Marks && !t.outbox.Has(t.outbox.MarkColumn()) // the index of the fix would name it
	if f.polls() && (!t.outbox.Pollable() || lacksMark) {
		return one(notChecked("the table cannot be polled (polling)"))
	}
	r, err := capability.Read(ctx, f.sql, o, t.outbox)
	if err != nil {
		return one(couldNotCheck("what its table allows", err))
	}
	return withTrigger(orderFinding(r, i), r.Trigger, t.outbox.Spec)
}

// withTrigger returns the finding about an outbox's order, and one about the trigger that draws seq at the commit, unless that is as it should be.
func withTrigger(order Finding, trigger outboxsql.CommitOrder, spec outboxsql.Spec) []Finding {
	switch {
	case trigger.Missing:
		missing := found(Warn, "it does not draw seq at the commit: its trigger tidegate_commit_order is missing, disabled, or another owner's",
			step(SQL, "%s", spec.CommitOrderSQL()), aside("or run the SQL of tidegate init --sql again"))
		missing.Why = "if a writer inserts an event before it locks the aggregate, a later event can overtake it"
		if order.Level == OK { // it calls the order exact
			return one(missing)
		}
		return []Finding{order, missing}
	case trigger.Outdated:
		outdated := found(Warn, "its trigger tidegate_commit_order is of an earlier release, was made for another name or aggregate, or is not enabled ALWAYS",
			step(SQL, "%s", spec.CommitOrderSQL()), aside("or run the SQL of tidegate init --sql again"))
		outdated.Why = "it can cost the application an update for each event, and can leave events out of order: in a restore, in a session that turns triggers off, or in an aggregate that is mapped anew"
		return []Finding{order, outdated}
	case trigger.Needless:
		needless := found(Warn, "it has the trigger tidegate_commit_order, which only polling by seq needs", step(SQL, "%s", spec.CommitOrderSQL()))
		needless.Why = "it costs the application time for each event"
		return []Finding{order, needless}
	}
	return one(order)
}

// setColumns returns the steps that write lines of YAML under the columns of an outbox.
func setColumns(outbox int, lines []string) (steps []Step) {
	for _, line := range lines {
		steps = append(steps, step(Config, "outboxes[%d].columns.%s", outbox, line))
	}
	return steps
}

// orderFinding turns a report into a finding whose fix is the report's cure. outbox is the index in outboxes[].
func orderFinding(r *capability.Report, outbox int) Finding {
	if r.Cure == nil {
		return ok("%s", r)
	}
	var fix []Step
	if r.Cure.Summary != "" {
		fix = append(fix, step(Do, "%s", r.Cure.Summary))
	}
	for _, sql := range r.Cure.SQL {
		fix = append(fix, step(SQL, "%s", sql))
	}
	if r.Cure.OrderBy != "" {
		fix = append(fix, step(Config, "outboxes[%d].order_by: %s", outbox, r.Cure.OrderBy))
	}
	fix = append(fix, setColumns(outbox, r.Cure.Columns)...)
	for _, note := range r.Cure.Advice {
		s := step(Do, "%s", note.Text).withSQL(note.SQL)
		s.aside = note.Aside
		fix = append(fix, s)
	}

	if !r.Lacking() { // the fix only makes a recovery quicker
		finding := found(OK, r.String(), fix...)
		finding.notable = true
		return finding
	}
	return found(Warn, r.String(), fix...)
}
