package records

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// ReadBoundary returns the stored boundary of an outbox, with the rows that verification has found missing. It is zero if there is none, as
// with polling. Without a boundary, nothing counts as proven.
func (r Store) ReadBoundary(ctx context.Context, o *source.Outbox) (outboxsql.Boundary, error) {
	if r.source.Polls() {
		return outboxsql.Boundary{}, nil
	}
	b, err := r.ReadBoundaryWith(ctx, o, Verified{})
	if err != nil {
		return b, err
	}
	verified, err := r.ReadVerified(ctx, o.Table.Name)
	b.Missing = verified.Missing
	return b, err
}

// ReadBoundaryWith is ReadBoundary for a source with a slot, if the caller has the result of ReadVerified.
func (r Store) ReadBoundaryWith(ctx context.Context, o *source.Outbox, verified Verified) (outboxsql.Boundary, error) {
	b, _, err := readRecord[outboxsql.Boundary](ctx, r.conn, parking.BoundaryKey(r.sourceName(), o.Table.Name))
	b.Missing = verified.Missing
	return b, err
}

// ChangeBoundary stores what change makes of the boundary of an outbox. It calls change again if another process has written the
// boundary in the meantime. change must not modify the maps of its argument.
func (r Store) ChangeBoundary(ctx context.Context, o *source.Outbox, change func(outboxsql.Boundary) outboxsql.Boundary) error {
	return changeRecord(ctx, r.conn, parking.BoundaryKey(r.sourceName(), o.Table.Name), func(was outboxsql.Boundary) outboxsql.Boundary {
		next := change(was)
		if next.Unknown.All {
			return was // that is what a missing boundary means
		}
		return next
	})
}

// RecordLeft notes in the boundary of a table, if it has one, that the slot no longer publishes it.
func (r Store) RecordLeft(ctx context.Context, table string, left outboxsql.Moment) error {
	return changeRecord(ctx, r.conn, parking.BoundaryKey(r.sourceName(), table), func(b outboxsql.Boundary) outboxsql.Boundary {
		if b.Of != (outboxsql.Identity{}) {
			b.Left = left
		}
		return b
	})
}

// Settle removes the rows that are accounted for from the records of an outbox.
func (r Store) Settle(ctx context.Context, o *source.Outbox, s outboxsql.Settlement) error {
	if err := r.ChangeBoundary(ctx, o, s.Apply); err != nil {
		return err
	}
	return r.DropMissing(ctx, o, s.NoLongerMissing())
}

// MostIDs returns how many ids each set of a boundary may list, so that the boundary fits into a message.
func MostIDs(conn *publish.Conn) int { return min(2000, conn.MaxPayload()/512) }
