package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// Before PostgreSQL 15, a walsender also goes on sending the rows of a partition that was detached from an outbox: see detached.go. The
// catalog cannot say which rows those are, because it shows only the present. A new walsender can, because it decides by the catalog of
// the first row that it sends. So the session finishes the earlier transactions and ends, and the next one begins with the doubtful one.

// outboxParts is the receiver's state for the partitions of outboxes. It is zero if the walsender itself notices a detached partition.
type outboxParts struct {
	// first holds the commit in which the stream first described each partition, by the partition's OID.
	first map[uint32]decoder.LSN
	// deferred holds the partitions that were described twice in one transaction. A new walsender would do the same, so they are
	// checked when the next transaction begins.
	deferred []outboxPart
	checks   chan partsCheck
}

// outboxPart holds the OIDs of an outbox and of one of its partitions.
type outboxPart struct{ table, part uint32 }

// partsCheck asks whether partitions are still attached. after is the end of the last transaction that is not in doubt.
type partsCheck struct {
	parts []outboxPart
	after decoder.LSN
}

// noteOutboxPart is called after a Relation message. If that describes a partition that may have been detached from an outbox,
// reading pauses.
func (r *receiver) noteOutboxPart() {
	table, part := r.described[0], r.described[1]
	if r.parts.checks == nil || table == nil || r.oids[table.OID] == nil {
		return
	}
	described := outboxPart{table.OID, part.OID}
	switch first, known := r.parts.first[part.OID]; {
	case !known:
		r.parts.first[part.OID] = r.at.Commit
		// The walsender may know the partition from an update or a delete, which it does not send. A backlog is not doubted for
		// that, or two detached partitions would cost a session each time that their rows alternate.
		if r.at.Commit >= r.namedAt {
			r.requestPartsCheck([]outboxPart{described})
		}
	case first == r.at.Commit:
		r.parts.deferred = append(r.parts.deferred, described)
	default:
		r.requestPartsCheck([]outboxPart{described})
	}
}

// checkDeferredParts is called when a transaction begins.
func (r *receiver) checkDeferredParts() {
	if len(r.parts.deferred) > 0 {
		r.requestPartsCheck(r.parts.deferred)
		r.parts.deferred = nil
	}
}

func (r *receiver) requestPartsCheck(parts []outboxPart) {
	r.awaitsPartsCheck.Store(true)
	r.parts.checks <- partsCheck{parts, r.lastCommit} // it has room, because nothing is read until the answer
}

// watchOutboxParts answers the receiver's requests until ctx ends. Unless the catalog shows that the partitions are attached, reading
// stays paused, and the session ends with ErrTablesChanged once the slot has passed the earlier transactions.
func (s *Session) watchOutboxParts(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case check := <-s.receiver.parts.checks:
			if !s.areAttached(ctx, check.parts) {
				return s.reconnectAfter(ctx, check.after)
			}
			s.receiver.awaitsPartsCheck.Store(false)
			s.replication.Wake()
		}
	}
}

// areAttached reports whether all partitions are known to be attached. A wrong false costs only a new session.
func (s *Session) areAttached(ctx context.Context, parts []outboxPart) bool {
	for _, p := range parts {
		if attached, err := s.o.Postgres.Server.IsAttached(ctx, p.table, p.part); err != nil || !attached {
			return false
		}
	}
	return true
}

// reconnectAfter returns ErrTablesChanged once an LSN is confirmed, or the error of ctx.
func (s *Session) reconnectAfter(ctx context.Context, lsn decoder.LSN) error {
	s.Log.Info("reconnecting, so that PostgreSQL sends no rows of a detached partition")
	for s.replication.Progress().Confirmed < lsn {
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return ErrTablesChanged
}
