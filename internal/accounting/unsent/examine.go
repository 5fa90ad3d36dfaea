package unsent

import (
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// examination compares the rows of a boundary with their stream.
type examination struct {
	*Counter
	sql      *pgx.Conn
	conn     *publish.Conn
	outbox   *source.Outbox
	table    *outboxsql.Table
	boundary outboxsql.Boundary
	access   access
}

// compare reads the rows that the slot has not sent. It returns how many it has read, and those that are neither stored nor parked. If the table
// cannot be read, the keys are nil. If NATS cannot, they hold the rows that were not found so far, and come with the error.
//
// It replaces e.boundary with what applies in its snapshot. also, which may be nil, reads more in that snapshot, and takes the place of
// RequireCurrent.
func (e *examination) compare(ctx context.Context, also func(pgx.Tx, *missing.Keys) error) (int, *missing.Keys, error) {
	keys := &missing.Keys{}
	err := e.read(ctx, e.sql, func(tx pgx.Tx) (err error) {
		if e.boundary, err = e.table.Applicable(ctx, tx, e.boundary); err != nil { // with the rewrites that this snapshot sees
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
		return e.table.RequireCurrent(ctx, tx)
	})
	if err != nil {
		return 0, nil, err
	}
	read := len(keys.Labels)
	ctx, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	return read, keys, DropStored(ctx, e.Source, e.conn, e.outbox, keys)
}

// readKeys reads the rows of a rule, and labels them with its reason.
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

// recordRequeued lists the requeued rows in the boundary, unless another process has settled it since.
func (e *examination) recordRequeued(ctx context.Context, lacking *missing.Keys) error {
	return records.Of(e.Source, e.conn).ChangeBoundary(ctx, e.outbox, func(b outboxsql.Boundary) outboxsql.Boundary {
		if !reflect.DeepEqual(b.Withheld, e.boundary.Withheld) {
			return b
		}
		return b.WithRequeued(lacking.IDs(rowstate.Requeued), records.MostIDs(e.conn))
	})
}

// dropFound removes the ids from the list of missing rows that the stream no longer lacks.
// It does nothing if lacking is incomplete, because a row that was not read would seem to be found. A deleted row seems to be found too, so
// noteLost must come first.
func (e *examination) dropFound(ctx context.Context, lacking *missing.Keys) error {
	if len(lacking.Incomplete) > 0 {
		return nil
	}
	lacks := map[string]bool{}
	for key := range lacking.Labels {
		lacks[event.KeyID(key)] = true
	}
	found := slices.DeleteFunc(slices.Clone(e.boundary.Missing.IDs), func(id string) bool { return lacks[id] })
	return records.Of(e.Source, e.conn).DropMissing(ctx, e.outbox, outboxsql.MissingRows{IDs: found})
}

// settle removes the rows that the slot has not sent from the boundary, if the stream has them all. With searchUnproven, it also removes each
// unproven row that the stream has. It compares again, because the settlement must be prepared in the snapshot of its comparison. It changes
// nothing if an unsent row is lacking by then. The unproven rows all stay if they are too many to be read.
func (e *examination) settle(ctx context.Context, searchUnproven bool) error {
	s := outboxsql.Settlement{Unsent: true}
	t := e.table
	most := records.MostIDs(e.conn)
	_, lacking, err := e.compare(ctx, func(tx pgx.Tx, keys *missing.Keys) error {
		s.Examined = e.boundary
		if searchUnproven {
			if err := keys.Read(ctx, tx, t, t.Unproven(e.boundary), rowstate.Unproven); err != nil {
				return err
			}
		}
		return s.Prepare(ctx, tx, t, most)
	})
	if err != nil || len(bypassed(t, e.boundary, lacking)) > 0 {
		return err
	}

	switch ids := lacking.IDs(rowstate.Unproven); {
	case !searchUnproven || lacking.Incomplete[rowstate.Unproven]:
	case len(ids) == 0:
		s.Unproven = true
	default:
		if err := e.read(ctx, e.sql, func(tx pgx.Tx) error { return s.Narrow(ctx, tx, t, t.HasID(ids), most) }); err != nil {
			return err
		}
	}

	if err := records.Of(e.Source, e.conn).Settle(ctx, e.outbox, s); err != nil || !searchUnproven {
		return err
	}
	e.Source.Log.Info("looked for unproven rows in the stream", "table", t.Name, "not_found", lacking.Count(rowstate.Unproven), "complete", !lacking.Incomplete[rowstate.Unproven])
	return nil
}

// DropStored removes from keys the rows of an outbox that have a message, or that are parked or discarded.
func DropStored(ctx context.Context, src *source.Source, conn *publish.Conn, o *source.Outbox, keys *missing.Keys) error {
	if len(keys.Labels) == 0 {
		return nil
	}
	parked, err := records.Of(src, conn).ParkedRows(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(keys.Labels, func(key, _ string) bool { return parked(o.Table.Name, key) })
	st, err := conn.OpenStream(ctx, o.StreamName, src.Subjects(o.StreamName))
	if err != nil {
		return err
	}
	as, err := records.Of(src, conn).StoredIDs(ctx, o)
	if err != nil {
		return err
	}
	return keys.DropStored(ctx, st, src.Config.Source.Name, o.Table.Name, as)
}
