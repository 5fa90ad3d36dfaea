package unsent

import (
	"context"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// examination looks in the stream for the messages of the rows that one outbox's boundary calls unsent.
type examination struct {
	*round
	outbox   *source.Outbox
	table    *outboxsql.Table
	boundary outboxsql.Boundary
	access   access
	last     *counted
}

// compared is the callback that gets the result of a comparison. read is the number of rows that were read from the table, and lacking
// holds those that are neither stored nor parked. If the table could not be read, lacking is nil. If NATS could not be read, lacking
// holds the rows that were not found until then. In both cases err is set.
type compared func(read int, lacking *missing.Keys, err error) error

// compare reads the rows that the boundary calls unsent, and queues a search for their messages. then gets the result, at the latest when
// the round ends. An error that it returns is added to the outbox's errors.
//
// compare also updates e.boundary to what applies in the snapshot of that read. also may be nil. Otherwise it runs in the same snapshot, in
// place of the final check by RequireCurrent.
func (e *examination) compare(ctx context.Context, also func(pgx.Tx, *missing.Keys) error, then compared) {
	keys := &missing.Keys{}
	stop := e.last.timed()
	err := e.read(ctx, e.sql, func(tx pgx.Tx) (err error) {
		// A rewrite of the table may have changed the transaction ids of its rows, by which the boundary selects them. So check in this
		// very snapshot that the boundary still applies.
		if e.boundary, err = e.boundary.Applicable(ctx, tx, e.table); err != nil {
			return err
		}
		if e.access == indexed {
			if err := outboxsql.PreferIndexes(ctx, tx); err != nil {
				return err
			}
		}
		for _, rule := range notSent(e.table, e.boundary) {
			if err := e.readKeys(ctx, tx, rule, keys); err != nil {
				return err
			}
		}
		if also != nil {
			return also(tx, keys)
		}
		return outboxsql.RequireCurrent(ctx, tx, e.table.Name)
	})
	stop()
	if err != nil {
		e.last.fail(then(0, nil, err))
		return
	}

	read := len(keys.Labels)
	e.search.DropStored(ctx, e.outbox, keys, func(err error) {
		e.last.spend(e.search.took)
		e.last.fail(then(read, keys, err))
	})
}

// readKeys adds to keys the keys of the rows that a rule selects, each labelled with the rule's reason, such as "requeued".
func (e *examination) readKeys(ctx context.Context, tx pgx.Tx, rule rowstate.Rule, keys *missing.Keys) error {
	parts := rule.Indexed
	if parts == nil {
		parts = []string{rule.Where}
	}
	if rule.Partition != 0 {
		within, err := outboxsql.InPartition(ctx, tx, rule.Partition)
		if err != nil {
			return err
		}
		parts = []string{outboxsql.And(within, rule.Where)}
	}
	for _, where := range parts {
		if err := keys.Read(ctx, tx, e.table, where, rule.Reason); err != nil {
			return err
		}
	}
	return nil
}

// recordRequeued adds to the boundary the ids of the rows that were made pending again and have no message. It does nothing if another
// process has changed Boundary.Withheld since the comparison, because the result may be out of date then.
func (e *examination) recordRequeued(ctx context.Context, lacking *missing.Keys) error {
	return records.Of(e.Source, e.conn).Under(slotlock.None).ChangeBoundary(ctx, e.outbox, func(b outboxsql.Boundary) outboxsql.Boundary {
		if !reflect.DeepEqual(b.Withheld, e.boundary.Withheld) {
			return b
		}
		return b.WithRequeued(lacking.IDs(rowstate.Requeued), records.MostIDs(e.conn))
	})
}

// dropFound takes rows off the list of missing rows once they have a message. It concludes that from their absence in lacking. So it does
// nothing if lacking is incomplete: a row that was not read would seem to be found. A deleted row would seem so too, so noteLost must run
// first.
func (e *examination) dropFound(ctx context.Context, lacking *missing.Keys) error {
	if len(lacking.Incomplete) > 0 {
		return nil
	}
	lacks := map[string]bool{}
	for key := range lacking.Labels {
		lacks[event.KeyID(key)] = true
	}
	found := slices.DeleteFunc(slices.Clone(e.boundary.Missing.IDs), func(id string) bool { return lacks[id] })
	return records.Of(e.Source, e.conn).Under(slotlock.None).DropMissing(ctx, e.outbox, outboxsql.MissingRows{IDs: found})
}

// settle clears the boundary's unsent rows once all of them have a message, as after a recovery. tidegate maintain may then delete them. It
// compares once more, because the change must be prepared in the same snapshot as the comparison. If an unsent row lacks a message then,
// nothing changes.
//
// With searchUnproven, it also clears each unproven row that has a message. If these rows are too many to read, they all stay unproven.
func (e *examination) settle(ctx context.Context, searchUnproven bool) {
	s := outboxsql.Settlement{Unsent: true}
	t := e.table
	prepare := func(tx pgx.Tx, keys *missing.Keys) error {
		s.Examined = e.boundary
		if searchUnproven {
			if err := keys.Read(ctx, tx, t, e.boundary.UnprovenRows(t), rowstate.Unproven); err != nil {
				return err
			}
		}
		return s.Prepare(ctx, tx, t, records.MostIDs(e.conn))
	}
	e.compare(ctx, prepare, func(_ int, lacking *missing.Keys, err error) error {
		if err != nil || len(bypassed(t, e.boundary, lacking)) > 0 {
			return err
		}
		return e.recordSettled(ctx, s, lacking, searchUnproven)
	})
}

// recordSettled stores the settlement s, which clears the boundary's unsent rows. If the unproven rows were searched for completely,
// it also clears those that have a message. The ones in lacking stay unproven.
func (e *examination) recordSettled(ctx context.Context, s outboxsql.Settlement, lacking *missing.Keys, searchUnproven bool) error {
	defer e.last.timed()()
	t := e.table
	most := records.MostIDs(e.conn)
	switch ids := lacking.IDs(rowstate.Unproven); {
	case !searchUnproven || lacking.Incomplete[rowstate.Unproven]:
	case len(ids) == 0:
		s.Unproven = true
	default:
		if err := e.read(ctx, e.sql, func(tx pgx.Tx) error { return s.Narrow(ctx, tx, t, t.HasID(ids), most) }); err != nil {
			return err
		}
	}

	if err := records.Of(e.Source, e.conn).Under(slotlock.None).Settle(ctx, e.outbox, s); err != nil || !searchUnproven {
		return err
	}
	e.Source.Log.Info("looked for unproven rows in the stream", "table", t.Name, "not_found", lacking.Count(rowstate.Unproven), "complete", !lacking.Incomplete[rowstate.Unproven])
	return nil
}
