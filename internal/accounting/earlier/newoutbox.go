package earlier

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// NeverPublished returns the outboxes that nothing in NATS knows: no record, no deleted or damaged record, no OID in the record of another
// name, and no message at the end of the stream. The source must have a slot, and described must have their tables.
//
// A wrong result would publish all rows of a renamed outbox again, so any doubt leaves an outbox out.
func (s Search) NeverPublished(ctx context.Context, outboxes []*source.Outbox, described source.Described) (unknown []*source.Outbox, err error) {
	ids, err := s.records.ReadIDs(ctx)
	if err != nil {
		return nil, err
	}
	streams := s.newTracer()
	for _, o := range outboxes {
		known, err := s.hasRecord(ctx, ids, o, described.Fitting(o))
		if err == nil && !known {
			known, err = streams.hasTable(ctx, o)
		}
		if kvrecord.UnlessDamaged(err) != nil {
			return nil, err
		}
		if err == nil && !known {
			unknown = append(unknown, o)
		}
	}
	return unknown, nil
}

func (s Search) hasRecord(ctx context.Context, ids records.IDs, o *source.Outbox, t *outboxsql.Table) (bool, error) {
	as, err := ids.Of(o.Table.Name)
	if err != nil || as.Table != "" || as.RecordDeleted {
		return true, err
	}
	keys, err := t.KeyForm()
	if err != nil {
		return true, err
	}
	for _, other := range ids.ByTable {
		if keys.SameTable(other.Keys) {
			return true, nil
		}
	}
	boundary, err := s.records.StoredBoundary(ctx, o)
	return boundary.Of != outboxsql.Identity{}, err
}

// hasTable reports whether the end of an outbox's stream has an event of its table, from any source.
func (t tracer) hasTable(ctx context.Context, o *source.Outbox) (bool, error) {
	found, err := t.read(ctx, o.StreamName)
	for name := range found.byName {
		if name.table == o.Table.Name {
			return true, err
		}
	}
	return false, err
}
