package unsent

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// Doubt marks all unfinished rows of some outboxes as unproven, so that tidegate maintain keeps them until their messages are found. It is
// for incidents such as a restore, after which transaction ids do not show which rows the slot has sent.
func (r *Recorder) Doubt(ctx context.Context, outboxes []*source.Outbox) error {
	described, err := r.Source.Describe(ctx, r.SQL)
	if err != nil {
		return err
	}
	for _, o := range outboxes {
		if t := described.Fitting(o); t != nil {
			if err := r.doubtTable(ctx, o, t); kvrecord.UnlessDamaged(err) != nil { // the step for a damaged boundary doubts every row
				return err
			}
		}
		// A restore may have undone a watched row, which is no loss.
		if err := records.Of(r.Source, r.NATS).Watch(ctx, o.Table.Name, records.Watched{}); err != nil {
			return err
		}
	}
	return nil
}

// RestartVerification begins the record of verification anew if it is damaged. The present rows then stay until they are found in the stream.
func (r *Recorder) RestartVerification(ctx context.Context, o *source.Outbox) error {
	return records.Of(r.Source, r.NATS).RestartVerified(ctx, o, func() error {
		t, err := outboxsql.Open(ctx, r.SQL, o.Spec())
		if err != nil {
			return err
		}
		return r.doubtTable(ctx, o, t)
	})
}

// doubtTable replaces the unproven rows of a stored boundary with all rows that are not known to be done. It does not create a boundary.
func (r *Recorder) doubtTable(ctx context.Context, o *source.Outbox, t *outboxsql.Table) error {
	now, err := outboxsql.OldRows(ctx, r.SQL)
	if err != nil {
		return err
	}
	attached, err := t.Attachments(ctx, r.SQL)
	if err != nil {
		return err
	}
	sets, err := r.describe(ctx, t, t.Unfinished())
	if err != nil {
		return fmt.Errorf("record the rows of %s: %w", o.Table.Name, err)
	}
	return records.Of(r.Source, r.NATS).ChangeBoundary(ctx, o, func(b outboxsql.Boundary) outboxsql.Boundary {
		if b.Of != (outboxsql.Identity{}) { // otherwise the next start records them
			b.Unproven = sets[0]
			b.Skipped = outboxsql.Skipped{}
			// After a restore, transaction ids are used again.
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
