package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

const (
	// groupSize is the most outboxes whose statements travel together. With the time limit of pgsession.SendApart for each, their
	// searches end within batchTimeout.
	groupSize = pgsession.ApartItems
	// slowSearch is the delay, as by dead index entries, from which an outbox travels alone.
	slowSearch = 100 * time.Millisecond
)

// companions returns those of some outboxes whose statements may travel together, and for which wanted is true. It returns none
// instead of one. An outbox stays alone if it has a backlog or is slow to search, because the others would wait for it.
func (w *worker) companions(tables []*table, wanted func(*table) bool) (together []*table) {
	for _, t := range tables {
		t.adopt(w.records)
		isOpen := t.described != nil && !w.setbacks.has(t)
		holdsUp := t.behindSince.Load() != nil || t.floor.isSlow()
		if isOpen && !holdsUp && wanted(t) {
			together = append(together, t)
		}
	}
	if len(together) < 2 {
		return nil
	}
	return together
}

// sendTogether runs the statements of some outboxes in one round trip, and returns how long each would have taken alone. It holds the
// locks of only one outbox at a time.
//
// If a statement fails, took is nil, and the caller goes on with each outbox alone, which meets the fault again and handles it. Only a
// locked outbox is set back at once, so that nobody waits for it twice. An error ends the session.
func (w *worker) sendTogether(ctx context.Context, tables []*table, queue func(*pgx.Batch, *table)) (took []time.Duration, err error) {
	if len(tables) == 0 {
		return nil, nil
	}
	if err := w.presence.show(ctx, w.res, w.db.Conn); err != nil {
		return nil, err
	}
	if err := w.db.setPolling(ctx, true); err != nil {
		return nil, err
	}

	sending, limit := newTimeLimit(ctx, w.sender.whyOverdue)
	took, err = pgsession.SendApart(sending, w.db.Conn, tables, queue)
	if err = limit.end(sending, inPostgres(sending, err)); err == nil {
		return took, nil
	}
	if concernsOneOutbox(err) && !pgsession.IsLockTimeout(err) && !w.db.IsClosed() {
		return nil, nil
	}
	t := tables[min(len(took), len(tables)-1)]
	if err := w.contain(ctx, t, err); err != nil {
		return nil, fmt.Errorf("poll %s: %w", t.Table.Name, err)
	}
	return nil, nil
}
