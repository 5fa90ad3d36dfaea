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
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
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
	settlements []outboxsql.Settlement // likewise, the boundaries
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
	p, err := v.publisher(ctx, false, func(sql *pgx.Conn) error { return v.checkRows(ctx, sql, o.Window, o.Unordered, true) })
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	if r, err = v.fillIn(ctx, p, o, true); err != nil {
		return nil, err
	}
	if err := v.settle(ctx, r, false, false); err != nil {
		return nil, err
	}
	if v.gap.OnlyOwesComparison() && (!o.Window.Since.IsZero() || o.Window.FromID != "") { // the older rows are still not compared
		return r, nil
	}
	if w := o.Window; v.gap != nil && w.IsOpenEnded() && r.After.Missing() == 0 && (w.Bounded() || r.After.LeftOut() == 0) {
		return v.closeRepaired(ctx, r, v.gap, r.After.LeftOut() > 0)
	}
	return r, nil
}

// fillIn compares. If publish is set and rows are missing, it publishes them and compares again.
func (v *Verifier) fillIn(ctx context.Context, p *publisher, o RepairOptions, publish bool) (r *Repaired, err error) {
	o.attend = p.attend
	r = &Repaired{}
	if o.Memory == nil {
		o.Memory = &missing.Memory{}
		defer o.Memory.Close()
	}
	o.Recent = publish && o.Memory.HasRows() // an earlier comparison has counted the other rows
	if r.Before, err = v.Verify(ctx, o.Options); err != nil {
		return nil, err
	}
	r.firstGap, r.settlements = v.gap, v.settlements
	if r.After = r.Before; !publish || r.Before.Missing() == 0 && !o.Recent {
		return r, nil
	}
	p.total = r.Before.Missing()
	if r.Published, err = p.publish(ctx, missingOf(r.Before), parking.Request{Late: o.Late}, o.Rate, o.OnPublished); err == nil {
		o.Each, o.Recent = nil, false
		r.After, err = v.Verify(ctx, o.Options)
	}
	if err != nil {
		return nil, errors.Join(err, r.Before.Close())
	}
	return r, nil
}

// settle removes from the boundaries the rows that are stored now. unsent and unproven say that such rows are accounted for even without a
// message. After an error, r is closed.
func (v *Verifier) settle(ctx context.Context, r *Repaired, unsent, unproven bool) error {
	if _, err := v.Lost(ctx, true); err != nil { // a settlement forgets the rows that are deleted
		return errors.Join(errorpolicy.ToExit(err), r.Close())
	}
	for i, s := range r.settlements {
		after := &r.After.Tables[i]
		s.Unsent, s.Unproven = unsent || after.Unsent == 0, unproven || after.Unproven == 0
		s.Skipped = unproven
		if err := records.Of(v.Source, v.conn).Settle(ctx, v.Source.Kept()[i], s); err != nil {
			return errors.Join(errorpolicy.ToExit(err), r.Close())
		}
	}
	return nil
}

// closeRepaired closes a gap, which may be nil if rows are dismissed, and records that in r. After an error, r is closed.
func (v *Verifier) closeRepaired(ctx context.Context, r *Repaired, gap *records.OpenGap, dismiss bool) (_ *Repaired, err error) {
	if store := records.Of(v.Source, v.conn); dismiss {
		err = store.RecordDismissal(ctx, r.Before.At, gap)
	} else {
		err = store.CloseGap(ctx, gap)
	}
	if err != nil {
		return nil, errors.Join(errorpolicy.ToExit(err), r.Close())
	}
	if gap != nil {
		v.gap, r.ClosedGap = nil, true
	}
	return r, nil
}

// missingOf yields the missing rows of all tables, in the order of each table.
func missingOf(f *missing.Found) iter.Seq2[wanted, error] {
	return func(yield func(wanted, error) bool) {
		for i := range f.Tables {
			table := f.Tables[i].Table
			for row, err := range f.MissingOf(table) {
				if !yield(wanted{table, row.Key}, err) {
					return
				}
			}
		}
	}
}

// checkRows returns an error if the rows of a window cannot be selected in order or, with compare, compared with their streams.
func (v *Verifier) checkRows(ctx context.Context, sql *pgx.Conn, w missing.Window, unordered, compare bool) error {
	if err := v.Source.RequireOrder(ctx, sql, unordered); err != nil {
		return err
	}
	tx, err := outboxsql.BeginRead(ctx, sql)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	for _, o := range v.Source.Kept() {
		side := missing.TableAndStream{Table: o.Spec()}
		if compare {
			side.Stream, _ = v.conn.OpenStream(ctx, o.StreamName, v.Source.Subjects(o.StreamName)) // the bridge may have to create it first
		}
		if err := missing.CheckWindow(ctx, tx, side, w); err != nil {
			return err
		}
	}
	return nil
}
