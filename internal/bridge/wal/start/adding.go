package start

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// With slot.snapshot: publish, the rows that a new outbox already has go before its rows from the slot, as at a first start. They are also
// recorded as unsent, until the copy has ended. So whatever prevents the copy, status reports them, and a recovery publishes them.

// prepareAdding sets o.Adding and o.OnAdded, and returns the snapshot for the copy. It returns nil if there is nothing to copy.
func (s *Starter) prepareAdding(ctx context.Context, o *pipeline.Options, found *findings) (*oldrows.Snapshot, error) {
	outboxes, err := s.newOutboxes(ctx, found)
	if err != nil {
		return nil, err
	}
	var copied, complete []*source.Outbox
	for _, out := range outboxes {
		hasRows, mayGetMore, err := s.probeAdded(ctx, found.sql, found.described.Fitting(out))
		if err != nil {
			if err := s.goOnWithoutCopy(ctx, found, err, out); err != nil {
				return nil, err
			}
			continue
		}
		if hasRows {
			copied = append(copied, out)
		}
		if hasRows && !mayGetMore && out.Replayable() == nil {
			complete = append(complete, out)
		}
	}
	if len(copied) == 0 {
		return nil, nil
	}

	snapshot, err := s.snapshotBesideSlot(ctx, found)
	if err != nil {
		return nil, s.goOnWithoutCopy(ctx, found, err, copied...)
	}
	for _, out := range copied {
		o.Adding = append(o.Adding, out.Table.Name)
	}
	complete = slices.DeleteFunc(complete, func(out *source.Outbox) bool { return snapshot.MaySkip(out.Table.Name) })
	o.OnAdded = func(ctx context.Context) error { return s.settleAdded(ctx, complete) }
	return snapshot, nil
}

// newOutboxes returns the outboxes that were never published, and those whose copy was interrupted. Each fits its configuration.
func (s *Starter) newOutboxes(ctx context.Context, found *findings) ([]*source.Outbox, error) {
	known := publishedBefore(pipeline.ModeResume, found.checkpoint)
	if s.config.Slot.Snapshot != "publish" || known == nil {
		return nil, nil
	}

	var interrupted, added []*source.Outbox
	isAdded := unsent.Added(s.source, known)
	for _, o := range s.source.Outboxes {
		switch t := found.described.Fitting(o); {
		case t == nil:
		case slices.Contains(found.checkpoint.Adding, o.Table.Name):
			interrupted = append(interrupted, o)
		case isAdded[o] && !known.HasOID(t.OID()):
			added = append(added, o)
		}
	}
	if len(added) == 0 {
		return interrupted, nil
	}
	added, err := s.res.Earlier().NeverPublished(ctx, added, found.described)
	return append(interrupted, added...), err
}

// probeAdded reports whether a table has pending rows, and returns an error if the copy could not read them in order. mayGetMore means that
// a transaction is open whose rows may be neither in a snapshot of the present nor in the slot.
func (s *Starter) probeAdded(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) (hasRows, mayGetMore bool, err error) {
	open, err := unsent.OpenSinceJoin(ctx, sql, s.source.Slot.Publication, t.OID())
	if err != nil {
		return false, false, err
	}
	err = outboxsql.Reading(ctx, sql, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, "SELECT EXISTS (SELECT "+t.All()+t.From()+" WHERE "+t.Unpublished()+")").Scan(&hasRows)
	}, "lock_timeout = 1s", "statement_timeout = 10s")
	if err == nil && hasRows {
		_, err = t.Order()
	}
	return hasRows, !open.IsZero(), err
}

// goOnWithoutCopy logs why the older rows of some outboxes are not copied, so that they stop no other outbox. It returns the cause instead
// if the start has to begin again anyway.
func (s *Starter) goOnWithoutCopy(ctx context.Context, found *findings, cause error, outboxes ...*source.Outbox) error {
	hasRival := errors.As(cause, new(*slot.ActiveError)) || errors.Is(cause, errorpolicy.ErrConcurrentStart)
	if ctx.Err() != nil || found.sql.IsClosed() || hasRival {
		return cause
	}
	for _, o := range outboxes {
		s.log.Warn("cannot publish the older rows of an added outbox first", "table", o.Table.Name, "error", cause, "hint", "tidegate status shows what to do")
	}
	return nil
}

// settleAdded ends the record of the rows that the copy has published. The session holds the slot.
func (s *Starter) settleAdded(ctx context.Context, outboxes []*source.Outbox) error {
	for _, o := range outboxes {
		if err := s.res.Records().Under(slotlock.None).SettleAdded(ctx, o); err != nil {
			return err
		}
	}
	return nil
}
