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

// unknownBoundary applies to no table, so every pending row is unproven until it is found in the stream. A missing boundary would not do:
// it is derived as for a release that stored none, and may then vouch for rows that were never sent.
const unknownBoundary = `{"of":{"id":"unknown"}}`

func (s Store) boundary(table string) kvrecord.Record[outboxsql.Boundary] {
	key := parking.BoundaryKey(s.sourceName(), table)
	return kvrecord.Record[outboxsql.Boundary]{
		Key: key, Holds: "the record of the rows of " + table + " that the slot has not sent",
		Step: "do not delete it. Replace it with one that proves nothing, and then restart the bridge: " + kvrecord.PutCommand(key, unknownBoundary),
		// Release 0.11.0 takes this field for proof that skipped rows have never had a message, and then does not restore them.
		Retired: "never_sent_below",
	}
}

// ReadBoundary returns the stored boundary of an outbox, with the rows that verification has found missing. It is zero if there is none, as
// with polling. Without a boundary, nothing counts as proven.
func (s Store) ReadBoundary(ctx context.Context, o *source.Outbox) (outboxsql.Boundary, error) {
	if s.source.Polls() {
		return outboxsql.Boundary{}, nil
	}
	verified, err := s.ReadVerified(ctx, o.Table.Name) // first, because RestartVerified changes the boundary before it forgets the missing rows
	if err != nil {
		return outboxsql.Boundary{}, err
	}
	return s.ReadBoundaryWith(ctx, o, verified)
}

// StoredBoundary is ReadBoundary for a source with a slot, without the missing rows. So it does not depend on the record of verification.
func (s Store) StoredBoundary(ctx context.Context, o *source.Outbox) (outboxsql.Boundary, error) {
	return read(ctx, s.conn, s.boundary(o.Table.Name))
}

// ReadBoundaryWith is ReadBoundary for a source with a slot, if the caller has the result of ReadVerified.
func (s Store) ReadBoundaryWith(ctx context.Context, o *source.Outbox, verified Verified) (outboxsql.Boundary, error) {
	b, err := s.StoredBoundary(ctx, o)
	b.Missing = verified.Missing
	return b, err
}

// ChangeBoundary stores what change makes of the boundary of an outbox. It calls change again if another process has written the
// boundary in the meantime. change must not modify the maps of its argument. A result with Unproven.All is not stored. A damaged record stays as
// it is, and its error is returned.
func (s Store) ChangeBoundary(ctx context.Context, o *source.Outbox, change func(outboxsql.Boundary) outboxsql.Boundary) error {
	err := s.boundary(o.Table.Name).Change(ctx, s.conn, func(was outboxsql.Boundary) outboxsql.Boundary {
		next := change(was)
		if next.Unproven.All {
			return was // that is what a missing boundary means
		}
		return next
	})
	return errorpolicy.FromNATS(err)
}

// RecordLeft notes in the boundary of a table, if it has one, that the slot no longer publishes it.
func (s Store) RecordLeft(ctx context.Context, table string, left outboxsql.Moment) error {
	err := s.boundary(table).Change(ctx, s.conn, func(b outboxsql.Boundary) outboxsql.Boundary {
		if b.Of != (outboxsql.Identity{}) {
			b.Left = left
		}
		return b
	})
	return errorpolicy.FromNATS(err)
}

// DropRetiredFields rewrites the boundaries that still have a retired field. A start does that too. A repair calls it before it publishes,
// because the running bridge may be of a release that believes the field.
func (s Store) DropRetiredFields(ctx context.Context) error {
	if s.source.Polls() {
		return nil
	}
	for _, o := range s.source.Kept() {
		if err := s.ChangeBoundary(ctx, o, func(b outboxsql.Boundary) outboxsql.Boundary { return b }); err != nil {
			return err
		}
	}
	return nil
}

// Settle removes the rows that are accounted for from the records of an outbox.
// These are up to three writes, which are not atomic.
func (s Store) Settle(ctx context.Context, o *source.Outbox, settlement outboxsql.Settlement) error {
	if err := s.ChangeBoundary(ctx, o, settlement.Apply); err != nil {
		return err
	}
	if settlement.Unsent { // the next count watches those that are left
		if err := s.Watch(ctx, o.Table.Name, Watched{}); err != nil {
			return err
		}
	}
	return s.DropMissing(ctx, o, settlement.NoLongerMissing())
}

// MostIDs returns how many ids each set of a boundary may list, so that the boundary fits into a message.
func MostIDs(conn *publish.Conn) int { return min(2000, conn.MaxPayload()/512) }
