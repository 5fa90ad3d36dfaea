// Package capability says what an outbox's table allows: an exact order, verification and recovery. All three need a column that grows.
// With a slot, a recovery that publishes its gap first needs both created_at and another such column.
// The package proposes the change that gives all of that. It reads the catalog, and a sample of a due column.
package capability

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Aspect is one thing that a table may allow.
type Aspect struct {
	// Lacking is set if a change of the table or of its order would make it more reliable. A recovery that is only slow lacks nothing.
	Lacking bool   `json:"lacking"`
	Text    string `json:"text"`
	// Weakness names in about a line what is lacking or slow. It is empty if nothing is.
	Weakness string `json:"-"`
}

// Report is what a table allows.
type Report struct {
	Order        Aspect `json:"order"`
	Verification Aspect `json:"verification"`
	Recovery     Aspect `json:"recovery"`
	// Cure is nil if no change would improve anything.
	Cure *Cure `json:"cure,omitempty"`
	// Trigger is the state of the trigger that draws seq at the commit. Order assumes that the SQL of tidegate init --sql has run.
	Trigger outboxsql.CommitOrder `json:"-"`
}

// Lacking reports whether any aspect is.
func (r *Report) Lacking() bool {
	return r.Order.Lacking || r.Verification.Lacking || r.Recovery.Lacking
}

func (r *Report) String() string {
	return "order: " + r.Order.Text + "; verification: " + r.Verification.Text + "; recovery: " + r.Recovery.Text
}

// outbox is an outbox with what the catalog says about its table.
type outbox struct {
	table *outboxsql.Table
	order outboxsql.Order
	// unordered is set if no column defines the order, so that order is a guess.
	unordered bool
	finders   []outboxsql.Finder // the columns by which verification can find new rows, the best first
	polled    bool
	// kept is set if published rows stay in the table.
	kept bool
	// dueDecides is set if rows without a delay have a time in the due column too. That time then decides their order.
	dueDecides bool
	// drawsAtCommit is set if the table can draw seq at the commit.
	drawsAtCommit bool
}

// Read returns what the table t of an outbox allows. It needs no privilege on the table.
// If only the cure cannot be read, it returns the report without one, and the error.
func Read(ctx context.Context, q *pgx.Conn, of *source.Outbox, t *outboxsql.Table) (*Report, error) {
	finders, err := outboxsql.Finders(ctx, q, t)
	if err != nil {
		return nil, err
	}
	trigger, err := t.ReadCommitOrder(ctx, q)
	if err != nil {
		return nil, err
	}
	order, unordered := t.Order()
	o := &outbox{table: t, order: order, unordered: unordered != nil, finders: finders, polled: t.Marks || t.Deletes, kept: of.Replayable() == nil}
	o.dueDecides = dueDecides(ctx, q, t)
	o.drawsAtCommit = trigger.Possible

	r := &Report{Order: o.ordering(), Verification: o.verification(), Recovery: o.recovery(), Trigger: trigger}
	r.Recovery.Text += o.gapCondition()
	if !r.Recovery.Lacking && o.whyGapWaits() != "" {
		r.Recovery.Weakness = "new events may wait until all rows are compared"
	}
	if r.Lacking() || o.whyGapWaits() != "" {
		r.Cure, err = o.cure(ctx, q)
	}
	return r, err
}

func allowed(text string) Aspect { return Aspect{Text: text} }

func lacking(text string) Aspect { return Aspect{Lacking: true, Text: text, Weakness: text} }

// because adds a reason to the text, but not to the weakness.
func (a Aspect) because(reason string) Aspect {
	a.Text += ", because " + reason
	return a
}

// withSlot adds to the text, but not to the weakness, that a slot keeps new rows in order.
func (a Aspect) withSlot() Aspect {
	a.Text = "new rows are in commit order, but " + a.Text
	return a
}

// ordering judges the order of events. A slot sends new rows in commit order, so the table's order matters only with polling, and for kept rows
// that a first start or a repair reads.
func (o *outbox) ordering() Aspect {
	doubt := o.order.Doubt()
	switch {
	case !o.polled && !o.kept:
		return allowed("exact, by commit")
	case o.unordered:
		return lacking("no column orders its rows for a first start or a repair").withSlot()
	case o.dueDecides && doubt != "":
		return lacking("events may be out of order, because " + o.dueDoubt() + ", and " + doubt)
	case o.dueDecides:
		return lacking("events may be out of order, because " + o.dueDoubt())
	case doubt == "":
		return allowed(o.exactOrder())
	case o.polled && o.table.GrowthOf(o.order.Lead()).Filler == outboxsql.ByTransactionStart:
		return lacking("events may be out of order").because(doubt + ", which also makes polling slow after a large transaction")
	case o.polled:
		return lacking("events may be out of order").because(doubt)
	}
	return lacking("a first start or a repair may be out of order").withSlot().because(doubt)
}

// exactOrder describes an exact order, with what it asks of the writers. A column is filled at the insert, so a writer that locks its
// aggregate later can have the lower value, and yet commit last.
func (o *outbox) exactOrder() string {
	by := "by " + o.order.String() + o.dueCondition()
	switch {
	case o.drawsAtCommit, o.order.ByVersion:
		return "exact, " + by
	case o.polled:
		return "exact, " + by + ", but only if writers lock their aggregate first"
	}
	return "exact, by commit; rows older than the slot " + by + ", only if writers locked their aggregate first"
}

// verification judges whether the running bridge can find all new rows, to compare them with their stream.
func (o *outbox) verification() Aspect {
	switch {
	case o.polled:
		return allowed("not needed with polling")
	case !o.kept:
		return allowed("none, because its rows are deleted")
	case len(o.finders) == 0:
		return lacking("none, because no column shows which rows are new")
	}

	best := o.finders[0]
	grows := o.table.GrowthOf(best.Column).Grows()
	indexed := slices.IndexFunc(o.finders, func(f outboxsql.Finder) bool { return f.Indexed })
	switch {
	case indexed < 0:
		return lacking("stops when the table exceeds 16 MiB").because("no index begins with " + best.Column)
	case !grows:
		return lacking("can miss rows, because it finds new ones by " + best.Column)
	case !best.Indexed:
		return lacking("can miss rows when the table exceeds 16 MiB").because("no index begins with " + best.Column)
	}
	return allowed("of all new rows, by " + best.Column)
}

// recovery judges whether a recovery can tell an event that the stream has lost from one that has expired there.
func (o *outbox) recovery() Aspect {
	switch created := o.table.CreatedName(); {
	case !o.kept:
		return allowed("none, because its rows are deleted")
	case !o.unordered && o.alwaysGrows(o.order.Lead()):
		return allowed("tells lost events from expired ones")
	case created != "":
		return lacking("has only " + created + " to tell lost events from expired ones")
	}
	return lacking("cannot tell lost events from expired ones")
}

// alwaysGrows reports whether a column has a higher value in each new row.
func (o *outbox) alwaysGrows(column string) bool {
	g := o.table.GrowthOf(column)
	return g.Grows() && !g.Nullable
}
