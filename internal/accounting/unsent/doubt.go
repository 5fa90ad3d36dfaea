package unsent

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// Doubt marks all unfinished rows of some outboxes as unproven, so that tidegate maintain keeps them until their messages are found. It is
// for incidents such as a restore, after which transaction ids do not show which rows the slot has sent.
func (r *Recorder) Doubt(ctx context.Context, lock *slotlock.Lock, outboxes []*source.Outbox) error {
	described, err := r.Source.Describe(ctx, r.SQL)
	if err != nil {
		return err
	}
	for _, o := range outboxes {
		if t := described.Fitting(o); t != nil {
			if err := r.doubtTable(ctx, lock, o, t); kvrecord.UnlessDamaged(err) != nil {
				// A damaged boundary is no error: its replacement makes every row unproven anyway.
				return err
			}
		}
		// Forget the watched rows. A restore may have undone the insert of one, and that must not be reported as a row that was deleted before
		// it was published.
		if err := records.Of(r.Source, r.NATS).Under(lock).Watch(ctx, o.Table.Name, records.Watched{}); err != nil {
			return err
		}
	}
	return nil
}

// RestartVerification replaces the outbox's record of verification if it is damaged, and otherwise does nothing. That record may have
// listed missing rows. So it first marks all unfinished rows as unproven, and tidegate maintain keeps them until their messages are
// found.
func (r *Recorder) RestartVerification(ctx context.Context, lock *slotlock.Lock, o *source.Outbox) error {
	return records.Of(r.Source, r.NATS).Under(lock).RestartVerified(ctx, o, func() error {
		t, err := outboxsql.Open(ctx, r.SQL, o.Spec())
		if err != nil {
			return err
		}
		return r.doubtTable(ctx, lock, o, t)
	})
}

// doubtTable marks as unproven all rows of a table that are not known to be done, in place of the boundary's former unproven rows. If
// the outbox has no stored boundary, it does nothing.
func (r *Recorder) doubtTable(ctx context.Context, lock *slotlock.Lock, o *source.Outbox, t *outboxsql.Table) error {
	now, err := outboxsql.OldRows(ctx, r.SQL)
	if err != nil {
		return err
	}
	attached, err := outboxsql.Attachments(ctx, r.SQL, t.Name)
	if err != nil {
		return err
	}
	sets, err := r.describe(ctx, t, t.Unfinished())
	if err != nil {
		return fmt.Errorf("record the rows of %s: %w", o.Table.Name, err)
	}
	return records.Of(r.Source, r.NATS).Under(lock).ChangeBoundary(ctx, o, func(b outboxsql.Boundary) outboxsql.Boundary {
		if b.Of != (outboxsql.Identity{}) { // without a boundary, the next start makes one in which these rows are unproven
			b.Unproven = sets[0]
			b.Skipped = outboxsql.Skipped{}
			// After a restore, the server gives out the same transaction ids again. Lower each bound to the present id, so that new rows do not
			// fall into these sets of old ones.
			b.Withheld.XID = min(b.Withheld.XID, now.XID)
			b.AddedOutbox.XID = min(b.AddedOutbox.XID, now.XID)
			b.BeforeStart.XID = min(b.BeforeStart.XID, now.XID)
			if r.Replaced {
				b.Parts = reattached(b.Parts, attached)
			}
		}
		return b
	})
}

// reattached returns the entries for the partitions after an upgrade or a restore from a dump. That attaches every partition anew, so each
// has a new Token. Only whether it had unsent rows is carried over, by its OID.
func reattached(known map[uint32]outboxsql.Attached, attached []outboxsql.Attachment) map[uint32]outboxsql.Attached {
	parts := map[uint32]outboxsql.Attached{}
	for _, a := range attached {
		parts[a.OID] = outboxsql.Attached{Token: a.Token, Unsent: known[a.OID].Unsent}
	}
	return parts
}
