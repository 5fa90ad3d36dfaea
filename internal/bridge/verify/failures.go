package verify

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Failures collects the outboxes that a command could not compare, so that it can go on with the others. Nothing is known about their rows: the
// command must say so, and must not succeed. A nil *Failures collects none, and the first failure then ends the comparison.
type Failures struct {
	All []Failure

	patience outboxsql.Patience
}

// Failure says why an outbox was not compared. Err is an *exitcode.Error.
type Failure struct {
	Table string
	Err   error
}

// Any reports whether an outbox was left out.
func (f *Failures) Any() bool { return f != nil && len(f.All) > 0 }

func (f *Failures) has(table string) bool {
	return f.Any() && slices.ContainsFunc(f.All, func(one Failure) bool { return one.Table == table })
}

// remaining returns the Kept outboxes that have not failed.
func (f *Failures) remaining(src *source.Source) []*source.Outbox {
	return slices.DeleteFunc(src.Kept(), func(o *source.Outbox) bool { return f.has(o.Table.Name) })
}

// isolates reports whether there are other outboxes to go on with.
func (f *Failures) isolates(src *source.Source) bool { return f != nil && len(src.Kept()) > 1 }

// leaveOut takes the error of an outbox, and returns nil if the others can go on. If none is left, it returns the error of the first.
func (f *Failures) leaveOut(src *source.Source, table string, err error) error {
	if !f.isolates(src) || !concernsOneOutbox(err) {
		return err
	}
	f.patience.Note(err)
	f.All = append(f.All, Failure{table, errorpolicy.ToExit(err)})
	if len(f.All) == len(src.Kept()) {
		return f.All[0].Err
	}
	return nil
}

// concernsOneOutbox reports whether an error is about a table, a record or a stream, and not about a server or its connection.
func concernsOneOutbox(err error) bool {
	if refusal, is := errors.AsType[*pgconn.PgError](err); is {
		return refusal.Severity != "FATAL" && refusal.SeverityUnlocalized != "FATAL"
	}

	isOfTable := errorpolicy.IsSchema(err) || errors.As(err, new(*missing.WindowError))
	isOfRecord := kvrecord.Damage(err) != nil || errors.Is(err, errUnstarted)
	isOfStream := errors.As(err, new(*publish.LostError))
	return isOfTable || isOfRecord || isOfStream
}

// limitWait keeps a locked table from holding up a transaction for long, if other outboxes wait behind it.
func (f *Failures) limitWait(ctx context.Context, src *source.Source, tx pgx.Tx) error {
	if !f.isolates(src) {
		return nil
	}
	f.patience.First = src.Config.Waits.Or(pgsession.Long()).Lock
	_, err := tx.Exec(ctx, outboxsql.SetLocal(f.patience.Setting()))
	return err
}

// keepReadable returns the sides whose tables can be opened for a window, and leaves the others out.
func (f *Failures) keepReadable(ctx context.Context, src *source.Source, tx pgx.Tx, sides []missing.TableAndStream, w missing.Window) (readable []missing.TableAndStream, _ error) {
	for _, side := range sides {
		check := func(tx pgx.Tx) error { return missing.CheckWindow(ctx, tx, side, w) }
		if !f.isolates(src) {
			if err := check(tx); err != nil {
				return nil, err
			}
		} else if err := pgx.BeginFunc(ctx, tx, check); err != nil { // a savepoint keeps the error from aborting the transaction
			if err := f.leaveOut(src, side.Table.Name, err); err != nil {
				return nil, err
			}
			if err := f.limitWait(ctx, src, tx); err != nil {
				return nil, err
			}
			continue
		}
		readable = append(readable, side)
	}
	return readable, nil
}
