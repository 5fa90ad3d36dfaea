package verify

import (
	"context"
	"errors"
	"iter"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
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
	// Dismiss is for a recovery: the rows that it does not publish are left out for good.
	Dismiss bool
	// Replan is for repair.RecoverUncounted. It receives a comparison that counts the doubtful ones, before any is published.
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

// Repair compares, publishes the missing rows in their order, marked Tidegate-Late, and compares again. It then records what
// repair.Outcome allows. It first waits for the requests of an earlier command, whose rows would otherwise seem to be missing. Errors are
// *exitcode.Error.
func (v *Verifier) Repair(ctx context.Context, why repair.Purpose, o RepairOptions) (r *Repaired, err error) {
	var check func(*pgx.Conn) error
	if why == repair.Chosen {
		if err := v.Source.RequireKeptRows("repair"); err != nil {
			return nil, err
		}
		check = func(sql *pgx.Conn) error { return v.checkRows(ctx, sql, o.Window, o.Unordered, true, o.Failures) }
	}
	p, err := v.publisher(ctx, why, check, o.Progress)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.close()) }()

	if o.Memory == nil { // the results have their own temporary files
		o.Memory = &missing.Memory{}
		defer o.Memory.Close()
	}
	first := step{Purpose: why, publisher: p}
	switch why {
	case repair.RecoverUncounted:
		r, err = v.replanAndPublish(ctx, first, o)
	case repair.CheckRecovery:
		r, err = v.compareFor(ctx, first, o.Options)
	default:
		r, err = v.publishMissing(ctx, first, o)
	}
	if err != nil {
		return nil, err
	}

	outcome := repair.Outcome{
		Purpose: why, Window: o.Window, Open: r.firstGap, Partial: o.Failures.Any(), Dismiss: o.Dismiss,
		Missing: r.After.Missing(), Refused: int64(len(r.Published.Refused)), LeftOut: r.After.LeftOut(),
	}
	if why == repair.Chosen { // it is judged by its last comparison, which has also examined a gap that has opened meanwhile
		outcome.Open = v.gap
	}
	if err := v.record(ctx, r, outcome); err != nil {
		return nil, errors.Join(errorpolicy.ToExit(err), r.Close())
	}
	return r, nil
}

// replanAndPublish compares all rows, and passes the result to o.Replan. If any row is missing or in doubt, a whole repair follows.
func (v *Verifier) replanAndPublish(ctx context.Context, why step, o RepairOptions) (*Repaired, error) {
	counting := o.Options
	counting.Window.Doubtful = false // so the rows in doubt are counted apart, as left out
	r, err := v.compareFor(ctx, why, counting)
	if err != nil {
		return nil, err
	}
	if err := o.Replan(r.Before); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if r.Before.Missing()+r.Before.LeftOut() == 0 {
		return r, nil
	}

	if err := r.Close(); err != nil {
		return nil, err
	}
	return v.publishMissing(ctx, why, o)
}

// publishMissing compares. If rows are missing, it publishes them and compares again.
func (v *Verifier) publishMissing(ctx context.Context, why step, o RepairOptions) (*Repaired, error) {
	o.Recent = o.Memory.HasRows() // an earlier comparison has counted the other rows
	r, err := v.compareFor(ctx, why, o.Options)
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
	why.isSecond = true
	second, err := v.compareFor(ctx, why, o.Options)
	if err != nil {
		return nil, errors.Join(err, r.Before.Close())
	}
	r.After = second.After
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
