package poller

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// lockEvery is how often a table without rows is checked as a batch would check it: for its privileges, locks and columns.
const lockEvery = 5 * time.Second

// poll publishes the next rows of an outbox, if it has any. It returns how many it has marked or deleted, and whether the next poll is to
// follow at once (see outcome.pollAgainAtOnce). Most polls find no rows, and send only the statement of search.
func (w *worker) poll(ctx context.Context, t *table) (n int, again bool, err error) {
	ctx, limit := newTimeLimit(ctx, w.whyOverdue)
	defer func() { err = limit.end(ctx, err) }()
	t.releaseUnkept()

	if err := w.setPolling(ctx, true); err != nil {
		return 0, false, err
	}
	if usable, err := w.checkTable(ctx, t); !usable {
		return 0, false, inPostgres(ctx, err)
	}
	due, err := w.search(ctx, t)
	if err != nil {
		return 0, false, inPostgres(ctx, w.explainFailedSearch(ctx, t, err))
	}
	if len(due) > 0 {
		return w.publishBatch(ctx, t, due, limit)
	}

	w.full.record(t, 0, false)
	if w.parked.isDue() {
		again, err = w.readParked(ctx)
	}
	return 0, again, err
}

// checkTable makes the checks of a table that are due, and reports whether the table may be searched. No row depends on them,
// because each batch checks the table again. They report a fault before rows meet it, and follow changes of the index.
func (w *worker) checkTable(ctx context.Context, t *table) (usable bool, err error) {
	if t.hasRecordedMark() && time.Since(t.indexAt) < indexEvery {
		if time.Since(t.lockedAt) < lockEvery {
			return true, nil
		}
		return w.lockTable(ctx, t)
	}

	if _, locked, err := w.takeLocks(ctx, t, t.beginBatch(), outboxsql.ClaimNone); !locked {
		return false, err
	}
	if intact, err := w.checkMarks(ctx, t); !intact {
		return false, err
	}
	if err := w.checkIndex(ctx, t); err != nil {
		return false, err
	}
	_, err = w.sql.Exec(ctx, "commit")
	return err == nil, err
}

// search returns the partitions that have due rows and no batch, the oldest first. It runs outside a transaction.
// Without the index of unpublished rows it returns all partitions, because a search would cost as much as the batch's own read.
func (w *worker) search(ctx context.Context, t *table) (due []int32, err error) {
	if !t.sql.Indexed {
		return everyPartition(), nil
	}

	began := time.Now()
	blocked := w.parked.blocked(t)
	query, args := t.sql.Search(false, t.layout), []any{blocked.aggregates, blocked.orderValues, t.Table.Name}
	from, applies := t.floor.next(began)
	if applies && !t.sql.ByID && !t.sql.Whole {
		query, args = t.sql.Search(true, t.layout), append(args, from)
	}

	rows, _ := w.sql.Query(ctx, query, args...) // ForEachRow returns its error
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

// explainFailedSearch lets lockTable name the cause if the server has refused a search, such as a lock or a changed column.
// It returns nil if only this outbox has to wait.
func (w *worker) explainFailedSearch(ctx context.Context, t *table, failure error) error {
	if pgerr.Code(failure) == "" || w.sql.IsClosed() {
		return failure
	}
	if locked, err := w.lockTable(ctx, t); !locked || pgsession.IsLockTimeout(failure) {
		return err
	}
	return failure
}
