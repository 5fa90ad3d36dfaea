package records

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// unknownBoundary is the value with which an operator replaces a damaged boundary. It matches no table, so every pending row is unproven:
// it is kept until its message is found in the stream.
//
// Deleting the key would be unsafe. A start would take that for an upgrade from a release without boundaries, and could conclude that the
// slot has sent rows which it never sent.
const unknownBoundary = `{"of":{"id":"unknown"}}`

func (s Store) boundary(table string) kvrecord.Record[outboxsql.Boundary] {
	key := parking.BoundaryKey(s.sourceName(), table)
	return kvrecord.Record[outboxsql.Boundary]{
		Key: key, Holds: "the record of the rows of " + table + " that the slot has not sent",
		Step: "do not delete it. Replace it with one that proves nothing, and then restart the bridge: " + kvrecord.PutCommand(key, unknownBoundary),
	}
}

// ReadBoundary returns the stored boundary of an outbox, and adds the rows that verification has found missing. The result is zero if none
// is stored, and always with polling. A zero boundary matches no table, so it proves of no row that it was sent.
func (s Store) ReadBoundary(ctx context.Context, o *source.Outbox) (outboxsql.Boundary, error) {
	if s.source.Polls() {
		return outboxsql.Boundary{}, nil
	}
	// The order of the two reads matters. RestartVerified first makes all rows unproven in the boundary, and then forgets the missing rows. In
	// the other order, we could read the old boundary and the emptied list, and a missing row would be in neither.
	verified, err := s.ReadVerified(ctx, o.Table.Name)
	if err != nil {
		return outboxsql.Boundary{}, err
	}
	return s.ReadBoundaryWith(ctx, o, verified)
}

// StoredBoundary returns the boundary of an outbox as it is stored. Unlike ReadBoundary, it does not add the rows that verification
// has found missing, so it works even if the record of verification is damaged. The source must have a slot.
func (s Store) StoredBoundary(ctx context.Context, o *source.Outbox) (outboxsql.Boundary, error) {
	return read(ctx, s.conn, s.boundary(o.Table.Name))
}

// ReadBoundaryWith is ReadBoundary for a caller that has read the record of verification already, which saves a request. The source
// must have a slot.
func (s Store) ReadBoundaryWith(ctx context.Context, o *source.Outbox, verified Verified) (outboxsql.Boundary, error) {
	b, err := s.StoredBoundary(ctx, o)
	b.Missing = verified.Missing
	return b, err
}

// ChangeBoundary reads the boundary of an outbox, passes it to change, and stores the result. If another process has written the boundary
// in the meantime, it calls change again. change must not modify the maps of its argument.
//
// A result with Unproven.All ("nothing is known about any row") is not stored. That flag is not part of the JSON, so the stored value would
// claim that all rows were sent. A damaged record stays as it is, and its error is returned.
func (s Writer) ChangeBoundary(ctx context.Context, o *source.Outbox, change func(outboxsql.Boundary) outboxsql.Boundary) error {
	err := s.boundary(o.Table.Name).Change(ctx, s.lock, s.conn, func(was outboxsql.Boundary) outboxsql.Boundary {
		next := change(was)
		if next.Unproven.All {
			return was // store nothing: without a boundary, nothing is known about any row either
		}
		return next
	})
	return errorpolicy.FromNATS(err)
}

// RecordLeft notes in a table's boundary how far the slot had come when the table was taken out of the configuration. If it is added again,
// the rows that the slot had sent by then do not count as unsent. It does nothing if the table has no boundary.
func (s Writer) RecordLeft(ctx context.Context, table string, left outboxsql.Moment) error {
	err := s.boundary(table).Change(ctx, s.lock, s.conn, func(b outboxsql.Boundary) outboxsql.Boundary {
		if b.Of != (outboxsql.Identity{}) {
			b.Left = left
		}
		return b
	})
	return errorpolicy.FromNATS(err)
}

// SettleAdded records that the rows which an outbox had when it was added are stored or parked. A damaged boundary stays as it is.
func (s Writer) SettleAdded(ctx context.Context, o *source.Outbox) error {
	return kvrecord.UnlessDamaged(s.ChangeBoundary(ctx, o, func(b outboxsql.Boundary) outboxsql.Boundary {
		b.AddedOutbox = outboxsql.RowSet{}
		return b
	}))
}

// Settle removes rows from the boundary of an outbox and from its lists of watched and missing rows, once they are published or dismissed.
// tidegate maintain may delete them afterwards. It makes up to three writes, which are not atomic.
func (s Writer) Settle(ctx context.Context, o *source.Outbox, settlement outboxsql.Settlement) error {
	if err := s.ChangeBoundary(ctx, o, settlement.Apply); err != nil {
		return err
	}
	if settlement.Unsent { // the next count lists the rows that are still unsent again
		if err := s.Watch(ctx, o.Table.Name, Watched{}); err != nil {
			return err
		}
	}
	return s.DropMissing(ctx, o, settlement.NoLongerMissing())
}

// MostIDs returns how many ids one list in a record may have, so that the record fits into a NATS message.
func MostIDs(conn *publish.Conn) int { return min(2000, conn.MaxPayload()/512) }
