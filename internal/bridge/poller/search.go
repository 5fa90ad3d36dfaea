package poller

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// poll publishes the next rows of an outbox, if it has any. It returns how many it has marked or deleted, and whether the next poll is to
// follow at once (see outcome.pollAgainAtOnce). Most polls find no rows, and send only the statement of search.
func (w *worker) poll(ctx context.Context, t *table) (n int, again bool, err error) {
	ctx, limit := newTimeLimit(ctx, w.sender.whyOverdue)
	defer func() { err = limit.end(ctx, err) }()
	t.releaseUnkept()

	if err := w.db.setPolling(ctx, true); err != nil {
		return 0, false, err
	}
	due, err := t.search(ctx, w.parked)
	if err != nil {
		return 0, false, inPostgres(ctx, t.explainFailedSearch(ctx, err))
	}
	if len(due) > 0 {
		return w.publishBatch(ctx, t, due, limit)
	}

	w.full.record(t, 0, false)
	if w.parked.isDue() {
		again, err = w.parked.refresh(ctx)
	}
	return 0, again, err
}

// search returns the partitions that have due rows and are not locked by a batch. The one with the oldest row comes first.
// It runs outside a transaction.
//
// If the table lacks the index of unpublished rows, it returns all partitions without asking. A search would then cost as
// much as reading the rows.
func (t *table) search(ctx context.Context, parked *parkedRows) (due []int32, err error) {
	if !t.sql.Indexed {
		return everyPartition(), nil
	}

	began := time.Now()
	blocked := parked.blocked(t)
	query, args := t.sql.Search(false, t.layout), []any{blocked.aggregates, blocked.orderValues, t.Table.Name}
	from, applies := t.floor.next(began)
	if applies && !t.sql.ByID && !t.sql.Whole {
		query, args = t.sql.Search(true, t.layout), append(args, from)
	}

	rows, _ := t.db.Query(ctx, query, args...) // ForEachRow returns the error of the query too
	var (
		heads []int64
		part  int32
		head  int64
	)
	_, err = pgx.ForEachRow(rows, []any{&part, &head}, func() error {
		due, heads = append(due, part), append(heads, head)
		return nil
	})
	if err != nil {
		t.floor.reset()
		return nil, err
	}
	t.floor.searched(applies, heads, began, time.Now())
	return due, nil
}

// explainFailedSearch returns the best error for a search that has failed. If PostgreSQL has refused the statement, the
// table may have been altered. lockTable checks for that, and its error names the change. The result is nil if lockTable has
// stopped the outbox and reported the reason itself.
func (t *table) explainFailedSearch(ctx context.Context, failure error) error {
	if pgerr.Code(failure) == "" || pgsession.IsLockTimeout(failure) || t.db.IsClosed() {
		return failure
	}
	if locked, err := t.lockTable(ctx); !locked {
		return err
	}
	return failure
}
