package poller

import (
	"context"
	"slices"
	"sync/atomic"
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

	w.full.record(t.Outbox, 0, false)
	if w.parked.isDue() {
		again, err = w.parked.refresh(ctx)
	}
	return 0, again, err
}

// search returns the partitions that have due rows and are not locked by a batch. The one with the oldest row comes first.
// It runs outside a transaction, and sends nothing if searchAhead has just asked.
//
// If the table lacks the index of unpublished rows, it returns all partitions without asking. A search would then cost as
// much as reading the rows.
func (t *table) search(ctx context.Context, parked *parkedRows) (due []int32, err error) {
	if !t.sql.Indexed {
		return everyPartition(), nil
	}
	if due, counts := t.ahead.result(&t.lockLog, time.Now()); counts {
		return due, nil
	}
	if len(t.ahead.due) > 0 && !t.ahead.usedFloor { // the floor may hide those rows, as it does one whose order value is NULL
		t.floor.reset()
	}

	began := time.Now()
	s := t.newSearch(parked, began)
	rows, _ := t.db.Query(ctx, s.query, s.args...) // read returns the error of the query too
	if err := s.read(rows); err != nil {
		t.floor.reset()
		return nil, err
	}
	t.floor.searched(s.usesFloor, s.heads, began, time.Now())
	return s.due, nil
}

// partitionSearch is one search of a table for partitions with due rows.
type partitionSearch struct {
	query     string
	args      []any
	usesFloor bool
	// due holds the partitions that were found, and heads the order value of the first due row of each.
	due   []int32
	heads []int64
}

// newSearch returns the next search of a table. The caller must tell the floor how it has ended: see floor.next.
func (t *table) newSearch(parked *parkedRows, now time.Time) *partitionSearch {
	blocked := parked.blocked(t)
	from, applies := t.floor.next(now)
	bounded := applies && !t.sql.ByID && !t.sql.Whole
	s := &partitionSearch{query: t.sql.Search(bounded, t.layout), args: []any{blocked.aggregates, blocked.orderValues, t.Table.Name}, usesFloor: applies}
	if bounded {
		s.args = append(s.args, from)
	}
	return s
}

func (s *partitionSearch) read(rows pgx.Rows) error {
	var (
		part int32
		head int64
	)
	_, err := pgx.ForEachRow(rows, []any{&part, &head}, func() error {
		s.due, s.heads = append(s.due, part), append(s.heads, head)
		return nil
	})
	return err
}

// foundAhead is the result of a search that was made before its table's turn in a pass. It stands for that table's search, without the
// partitions that other workers have locked since.
type foundAhead struct {
	due       []int32
	usedFloor bool
	// locks is the count of the table's lockLog before the search.
	locks int64
	// until is how long the result counts if it leaves no partition.
	until time.Time
	// distrusted is set if another instance has probably published the rows: see distrustAhead.
	distrusted bool
}

// result returns the partitions that are left, and whether that saves a new search.
func (a *foundAhead) result(log *lockLog, now time.Time) (due []int32, counts bool) {
	due = log.untouched(a.due, a.locks)
	if len(due) > 0 {
		return due, !a.distrusted
	}
	return nil, now.Before(a.until)
}

// lockLog tells which partitions of an outbox the workers of this instance have locked since some moment. It only saves round trips.
type lockLog struct {
	count atomic.Int64
	// last holds for each partition the count after it was last locked.
	last [partitions]atomic.Int64
}

// add records that a batch has locked some partitions.
func (l *lockLog) add(parts []int32) {
	count := l.count.Add(1)
	for _, part := range parts {
		l.last[part].Store(count)
	}
}

// untouched returns those of some partitions that no batch has locked since the count had a value.
func (l *lockLog) untouched(parts []int32, since int64) []int32 {
	return slices.DeleteFunc(slices.Clone(parts), func(part int32) bool { return l.last[part].Load() > since })
}

// distrustAhead makes the worker search again before each further batch of its group. A batch calls it if it has found no rows.
// Another instance may then be just ahead of this worker, and a search costs less than such a batch.
func (w *worker) distrustAhead() {
	for _, t := range w.tables {
		t.ahead.distrusted = true
	}
}

// searchAhead makes the searches of some outboxes in one round trip, and leaves the results to their next polls. mayPoll tells which
// outboxes the worker would poll.
//
// Batches of earlier outboxes let the results age. So an empty one counts for only a part of poll.max_delay.
func (w *worker) searchAhead(ctx context.Context, tables []*table, mayPoll func(*table) bool) error {
	tables = w.companions(tables, func(t *table) bool { return t.sql.Indexed && mayPoll(t) })
	var searches []*partitionSearch
	took, err := w.sendTogether(ctx, tables, func(batch *pgx.Batch, t *table) {
		t.releaseUnkept()
		s := t.newSearch(w.parked, time.Now())
		searches = append(searches, s)
		t.ahead = foundAhead{locks: t.lockLog.count.Load()}
		batch.Queue(s.query, s.args...).Query(s.read)
	})
	if took == nil {
		for _, t := range tables {
			t.floor.reset()
		}
		return err
	}

	now := time.Now()
	for i, t := range tables {
		s := searches[i]
		t.floor.searched(s.usesFloor, s.heads, now.Add(-took[i]), now)
		t.ahead.due = s.due
		t.ahead.usedFloor = s.usesFloor
		t.ahead.until = now.Add(w.res.Config.Poll.MaxDelay / 4)
	}
	return nil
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
