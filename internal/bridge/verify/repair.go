package verify

import (
	"context"
	"errors"
	"iter"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// RepairOptions select what to repair, and how.
type RepairOptions struct {
	Options
	Unordered   bool    // publish rows by created_at if the table has no order column
	Late        string  // value of Tidegate-Late in the messages
	Rate        float64 // rows a second at most; 0 is unlimited
	OnPublished func(Published)
	// Dismiss is for Restore: the rows that it does not publish are left out for good.
	Dismiss bool
	// Replan is for Restore, if the plan has not compared all rows. It receives a comparison that counts the doubtful ones, before any is published.
	Replan func(*missing.Found) error
}

// Repaired is the result of a repair. The caller closes it.
type Repaired struct {
	Before    *missing.Found // the comparison before the repair
	Published Published
	After     *missing.Found // the comparison after it; the same as Before if nothing was missing
	// ClosedGap is set if the repair has closed a gap: its rows are stored, except those before the start that the window names.
	ClosedGap bool

	firstGap    *records.OpenGap       // the gap that Before has examined; the second comparison reads it again
	settlements []outboxsql.Settlement // what Before has examined of the boundaries, for each of its Tables
}

// Close removes the temporary files of the comparisons.
func (r *Repaired) Close() error {
	err := r.Before.Close()
	if r.After != r.Before {
		err = errors.Join(err, r.After.Close())
	}
	return err
}

// Repair verifies, publishes the missing rows in their order, marked Tidegate-Late, and verifies again. It first waits for the
// requests of an earlier command, whose rows would otherwise seem to be missing. Errors are *exitcode.Error.
func (v *Verifier) Repair(ctx context.Context, o RepairOptions) (r *Repaired, err error) {
	if err := v.Source.RequireKeptRows("repair"); err != nil {
		return nil, err
	}

	check := func(sql *pgx.Conn) error { return v.checkRows(ctx, sql, o.Window, o.Unordered, true, o.Failures) }
	p, err := v.publisher(ctx, publisherOptions{check: check, progress: o.Progress})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()

	if r, err = v.publishMissing(ctx, purpose{publisher: p, startsRepair: true}, o); err != nil {
		return nil, err
	}
	if err := v.settle(ctx, r, excused{}); err != nil {
		return nil, err
	}
	if o.Failures.Any() || !v.endsGap(o.Window, r.After) { // the gap may concern an outbox that was left out
		return r, nil
	}
	dismiss := r.After.LeftOut() > 0
	return v.closeRepaired(ctx, r, v.gap, dismiss)
}

// endsGap reports whether a gap is open, and the repair of a window has done all that it is open for. after is the last comparison.
func (v *Verifier) endsGap(w missing.Window, after *missing.Found) bool {
	if v.gap == nil || after.Missing() > 0 {
		return false
	}
	if !w.IsOpenEnded() { // rows outside the window may still be missing
		return false
	}
	skipsOlderRows := !w.Since.IsZero() || w.FromID != ""
	if skipsOlderRows && v.gap.OnlyOwesComparison() { // the gap is open for just these rows
		return false
	}
	// An operator who names the start of the window has decided about the rows in doubt before it.
	return w.Bounded() || after.LeftOut() == 0
}

// compareOnly is a repair that publishes nothing. It still needs why.publisher, because the comparison waits for a running bridge.
// The result has its own temporary files, so it stays valid after the Memory is closed.
func (v *Verifier) compareOnly(ctx context.Context, why purpose, o Options) (*Repaired, error) {
	if o.Memory == nil {
		o.Memory = &missing.Memory{}
		defer o.Memory.Close()
	}
	o.Recent = false // this comparison also serves as After, which must cover all rows
	return v.beginRepair(ctx, why, o)
}

// publishMissing compares. If rows are missing, it publishes them and compares again.
func (v *Verifier) publishMissing(ctx context.Context, why purpose, o RepairOptions) (*Repaired, error) {
	if o.Memory == nil {
		o.Memory = &missing.Memory{}
		defer o.Memory.Close()
	}
	o.Recent = o.Memory.HasRows() // an earlier comparison has counted the other rows
	r, err := v.beginRepair(ctx, why, o.Options)
	if err != nil {
		return nil, err
	}
	if r.Before.Missing() == 0 && !o.Recent { // a comparison of recent rows cannot stand for all rows in After
		return r, nil
	}

	j := job{publisher: why.publisher, request: parking.Request{Late: o.Late}, rate: o.Rate, onPublished: o.OnPublished}
	j.compared = endsOf(r.Before)
	var tables []string
	for i := range r.Before.Tables {
		if t := &r.Before.Tables[i]; !o.Failures.has(t.Table) { // checkUnstarted fails a table after it was compared
			tables = append(tables, t.Table)
			j.done.Total += t.Missing
		}
	}
	if err := j.publish(ctx, missingOf(r.Before, tables)); err != nil {
		return nil, errors.Join(err, r.Before.Close())
	}
	r.Published = j.done

	o.Each = nil // or the caller would see findings twice
	o.Recent = false
	why.startsRepair = false
	if r.After, err = v.verifyFor(ctx, why, o.Options); err != nil {
		return nil, errors.Join(err, r.Before.Close())
	}
	return r, nil
}

// beginRepair makes the first comparison, which also stands for the second until there is one.
func (v *Verifier) beginRepair(ctx context.Context, why purpose, o Options) (*Repaired, error) {
	found, err := v.verifyFor(ctx, why, o)
	if err != nil {
		return nil, err
	}
	return &Repaired{Before: found, After: found, firstGap: v.gap, settlements: v.settlements}, nil
}

// excused says which rows of the boundaries count as settled even without a message. Package unsent explains these kinds of rows.
type excused struct {
	unsent   bool // rows that are known not to have been sent, and that a recovery has now published or dismissed
	unproven bool // rows whose fate is unknown, and about which an operator has decided
}

// settle removes from the boundaries the rows that are stored now, or excused. After an error, r is closed.
func (v *Verifier) settle(ctx context.Context, r *Repaired, excused excused) error {
	after := map[string]*missing.Counts{}
	var compared []*source.Outbox
	for i := range r.After.Tables {
		counts := &r.After.Tables[i]
		after[counts.Table] = counts
		compared = append(compared, v.Source.Outbox(counts.Table))
	}
	if _, err := v.lostOf(ctx, compared, true); err != nil { // losses are saved first, because a settlement forgets the rows that are deleted
		return errors.Join(errorpolicy.ToExit(err), r.Close())
	}

	for i, s := range r.settlements {
		left := after[r.Before.Tables[i].Table]
		if left == nil { // the second comparison has failed for it
			continue
		}
		s.Unsent = excused.unsent || left.Unsent == 0
		s.Unproven = excused.unproven || left.Unproven == 0
		s.Skipped = excused.unproven
		if err := v.store().Under(slotlock.None).Settle(ctx, v.Source.Outbox(left.Table), s); err != nil {
			return errors.Join(errorpolicy.ToExit(err), r.Close())
		}
	}
	return nil
}

// closeRepaired closes a gap, and notes that in r. With dismiss, it also records that the rows which were left out are not expected
// any more; the gap may then be nil. After an error, r is closed.
func (v *Verifier) closeRepaired(ctx context.Context, r *Repaired, gap *records.OpenGap, dismiss bool) (_ *Repaired, err error) {
	if dismiss {
		err = v.store().Under(slotlock.None).RecordDismissal(ctx, r.Before.At, gap)
	} else {
		err = v.store().Under(slotlock.None).CloseGap(ctx, gap)
	}
	if err != nil {
		return nil, errors.Join(errorpolicy.ToExit(err), r.Close())
	}

	if gap != nil {
		v.gap = nil
		r.ClosedGap = true
	}
	return r, nil
}

// endsOf returns, by table, up to where a comparison has read its stream.
func endsOf(f *missing.Found) map[string]*parking.StreamEnd {
	ends := map[string]*parking.StreamEnd{}
	for i := range f.Tables {
		ends[f.Tables[i].Table] = parking.EndOf(f.Streams[i])
	}
	return ends
}

// missingOf yields the missing rows of some tables, in the order of each table.
func missingOf(f *missing.Found, tables []string) iter.Seq2[wanted, error] {
	return func(yield func(wanted, error) bool) {
		for _, table := range tables {
			for row, err := range f.MissingOf(table) {
				if !yield(wanted{table, row.Key}, err) {
					return
				}
			}
		}
	}
}

// checkRows returns an error if the rows of a window cannot be selected in order or, with compare, compared with their streams.
// failures is as in Options.
func (v *Verifier) checkRows(ctx context.Context, sql *pgx.Conn, w missing.Window, unordered, compare bool, failures *Failures) error {
	if err := v.Source.RequireOrder(ctx, sql, unordered); err != nil {
		return err
	}

	tx, err := outboxsql.BeginRead(ctx, sql)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()

	if err := failures.limitWait(ctx, v.Source, tx); err != nil {
		return err
	}

	var sides []missing.TableAndStream
	streams := map[string]*publish.Stream{}
	for _, o := range failures.remaining(v.Source) {
		if _, tried := streams[o.StreamName]; compare && !tried {
			streams[o.StreamName], _ = v.conn.OpenStream(ctx, o.StreamName, v.Source.Subjects(o.StreamName)) // the bridge may have to create it first
		}
		sides = append(sides, missing.TableAndStream{Table: o.Spec(), Stream: streams[o.StreamName]})
	}
	_, err = failures.keepReadable(ctx, v.Source, tx, sides, w)
	return err
}
