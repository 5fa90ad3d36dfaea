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
// It replaces x.boundary with what applies in its snapshot. also, which may be nil, reads more in that snapshot, and takes the place of
// RequireCurrent.
func (x *examination) compare(ctx context.Context, also func(pgx.Tx, *missing.Keys) error) (int, *missing.Keys, error) {
	keys := &missing.Keys{}
	err := x.read(ctx, x.sql, func(tx pgx.Tx) (err error) {
		if x.boundary, err = x.table.Applicable(ctx, tx, x.boundary); err != nil { // with the rewrites that this snapshot sees
			return err
		}
		if x.access == indexed {
			if err := outboxsql.PreferIndexes(ctx, tx); err != nil {
				return err
			}
		}
		for _, rule := range notSent(x.table, x.boundary) {
			if err := x.readKeys(ctx, tx, rule, keys); err != nil {
				return err
			}
		}
		if also != nil {
			return also(tx, keys)
		}
		return x.table.RequireCurrent(ctx, tx)
	})
	if err != nil {
		return 0, nil, err
	}
	read := len(keys.Labels)
	ctx, cancel := context.WithTimeout(ctx, x.Timeout)
	defer cancel()
	return read, keys, DropStored(ctx, x.Source, x.conn, x.outbox, keys)
}

// readKeys reads the rows of a rule, and labels them with its reason.
func (x *examination) readKeys(ctx context.Context, tx pgx.Tx, rule rowstate.Rule, keys *missing.Keys) error {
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
		if err := keys.Read(ctx, tx, x.table, where, rule.Reason); err != nil {
			return err
		}
	}
	return nil
}

// recordRequeued lists the requeued rows in the boundary, unless another process has settled it since.
func (x *examination) recordRequeued(ctx context.Context, lacking *missing.Keys) error {
	return records.Of(x.Source, x.conn).ChangeBoundary(ctx, x.outbox, func(b outboxsql.Boundary) outboxsql.Boundary {
		if !reflect.DeepEqual(b.Withheld, x.boundary.Withheld) {
			return b
		}
		return b.WithRequeued(lacking.IDs(rowstate.Requeued), records.MostIDs(x.conn))
	})
}

// dropFound removes the ids from the list of missing rows that the stream no longer lacks.
// It does nothing if lacking is incomplete, because a row that was not read would seem to be found. A deleted row seems to be found too, so
// noteLost must come first.
func (x *examination) dropFound(ctx context.Context, lacking *missing.Keys) error {
	if len(lacking.Incomplete) > 0 {
		return nil
	}
	lacks := map[string]bool{}
	for key := range lacking.Labels {
		lacks[event.KeyID(key)] = true
	}
	found := slices.DeleteFunc(slices.Clone(x.boundary.Missing.IDs), func(id string) bool { return lacks[id] })
	return records.Of(x.Source, x.conn).DropMissing(ctx, x.outbox, outboxsql.MissingRows{IDs: found})
}

// settle removes the rows that the slot has not sent from the boundary, if the stream has them all. With searchUnproven, it also removes each
// unproven row that the stream has. It compares again, because the settlement must be prepared in the snapshot of its comparison. It changes
// nothing if an unsent row is lacking by then. The unproven rows all stay if they are too many to be read.
func (x *examination) settle(ctx context.Context, searchUnproven bool) error {
	s := outboxsql.Settlement{Unsent: true}
	t := x.table
	most := records.MostIDs(x.conn)
	_, lacking, err := x.compare(ctx, func(tx pgx.Tx, keys *missing.Keys) error {
		s.Examined = x.boundary
		if searchUnproven {
			if err := keys.Read(ctx, tx, t, t.Unproven(x.boundary), rowstate.Unproven); err != nil {
				return err
			}
		}
		return s.Prepare(ctx, tx, t, most)
	})
	if err != nil || len(bypassed(t, x.boundary, lacking)) > 0 {
		return err
	}

	switch ids := lacking.IDs(rowstate.Unproven); {
	case !searchUnproven || lacking.Incomplete[rowstate.Unproven]:
	case len(ids) == 0:
		s.Unproven = true
	default:
		if err := x.read(ctx, x.sql, func(tx pgx.Tx) error { return s.Narrow(ctx, tx, t, t.HasID(ids), most) }); err != nil {
			return err
		}
	}

	if err := records.Of(x.Source, x.conn).Settle(ctx, x.outbox, s); err != nil || !searchUnproven {
		return err
	}
	x.Source.Log.Info("looked for unproven rows in the stream", "table", t.Name, "not_found", lacking.Count(rowstate.Unproven), "complete", !lacking.Incomplete[rowstate.Unproven])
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
