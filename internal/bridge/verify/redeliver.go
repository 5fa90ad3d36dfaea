package verify

import (
	"context"
	"errors"
	"iter"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// Redelivery selects the rows to publish again, even if the streams have them.
type Redelivery struct {
	Window      missing.Window
	Unordered   bool   // as in RepairOptions
	Run         string // name of this redelivery, at the end of the message ids
	Rate        float64
	OnPublished func(Published)
	// OnDoneBefore is called for each outbox of which rows are left out because the old relay had sent them. It may be nil.
	OnDoneBefore func(missing.DoneBefore)
}

// Redeliver publishes the rows of a window again, in the order of the tables, under message ids of their own and marked
// Tidegate-Late: replay. It leaves out discarded rows, and those that may yet be discarded. Errors are *exitcode.Error.
func (v *Verifier) Redeliver(ctx context.Context, r Redelivery) (done Published, err error) {
	if err := v.Source.RequireKeptRows("replay"); err != nil {
		return done, err
	}

	check := func(sql *pgx.Conn) error { return v.checkRows(ctx, sql, r.Window, r.Unordered, false, nil) }
	p, err := v.publisher(ctx, repair.Chosen, check, nil)
	if err != nil {
		return done, err
	}
	defer func() { err = errors.Join(err, p.close()) }()

	var parked int64
	j := job{publisher: p, request: parking.Request{Late: event.LateReplay, Run: r.Run}, rate: r.Rate, onPublished: r.OnPublished}
	err = j.publish(ctx, v.chosen(ctx, r, &parked))
	j.done.Parked = parked
	return j.done, err
}

// Count counts the rows that Redeliver would publish, and the parked ones that it would leave out. It uses only Window and OnDoneBefore.
func (v *Verifier) Count(ctx context.Context, r Redelivery) (n, parked int64, err error) {
	for _, err := range v.chosen(ctx, r, &parked) {
		if err != nil {
			return n, parked, errorpolicy.ToExit(err)
		}
		n++
	}
	return n, parked, nil
}

// chosen yields the rows of a window, read in one snapshot. Parked, waiting and discarded rows are only counted.
func (v *Verifier) chosen(ctx context.Context, r Redelivery, parked *int64) iter.Seq2[wanted, error] {
	return func(yield func(wanted, error) bool) {
		err := v.eachChosen(ctx, r, parked, func(w wanted) error {
			if !yield(w, nil) {
				return errEnough
			}
			return nil
		})
		if err != nil && !errors.Is(err, errEnough) {
			yield(wanted{}, err)
		}
	}
}

// errEnough ends eachChosen when the reader of chosen stops.
var errEnough = errors.New("enough")

// eachChosen is chosen with a callback, whose first error it returns. It adds the rows that it leaves out to *parked.
func (v *Verifier) eachChosen(ctx context.Context, r Redelivery, parked *int64, each func(wanted) error) error {
	conn, err := v.Source.ConnectSQL(ctx, "replay")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, conn)
	if err := v.dialNATS(ctx); err != nil {
		return err
	}

	readParked := v.store().ParkedRows
	if v.Source.Polls() { // only marked rows are selected, although a restored bucket may list them as parked
		readParked = v.store().DiscardedRows
	}
	isParked, err := readParked(ctx)
	if err != nil {
		return err
	}

	tx, err := outboxsql.BeginRead(ctx, conn)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()

	ids, err := v.store().ReadIDs(ctx)
	if err != nil {
		return err
	}
	for _, o := range v.Source.Kept() {
		side, err := v.store().TableAndStream(ctx, ids, o, nil, nil)
		if err != nil {
			return err
		}
		doneBefore, err := missing.CountDoneBefore(ctx, tx, side, r.Window)
		if err != nil {
			return err
		}
		if doneBefore.Rows > 0 && r.OnDoneBefore != nil {
			r.OnDoneBefore(doneBefore)
		}

		err = missing.EachKey(ctx, tx, side, r.Window, func(key string) error {
			if isParked(o.Table.Name, key) {
				*parked++
				return nil
			}
			return each(wanted{o.Table.Name, key})
		})
		if err != nil {
			return err
		}
	}
	return nil
}
