package poller

import (
	"context"
	"fmt"
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	partitions = outboxsql.Partitions
	// batchPartitions is the most partitions that one batch locks. The workers of four instances find work at the same time.
	batchPartitions = partitions / (4 * workers)
	// indexEvery is how often a worker checks whether the index of unpublished rows was created or dropped.
	indexEvery = 30 * time.Second
)

// table is an outbox with what one worker knows about it.
type table struct {
	*source.Outbox
	described *outboxsql.Table
	sql       *outboxsql.Polling
	// indexAt is when sql was chosen, by whether the table has an index of unpublished rows.
	indexAt time.Time
	// findsPending is that of outboxsql.Access.
	findsPending bool
	// mapping describes how this worker reads the table. All instances must agree on it: see mapping.go.
	mapping string
	// layout describes the columns when the table was last locked or, before that, opened.
	layout outboxsql.Layout
	// lockedAt is when this worker last had the table's locks. It is zero if the last attempt has failed.
	lockedAt time.Time
	// lockedOut is set if another session was in the way of that attempt.
	lockedOut bool
	// marksIntact is set when checkMarks has found nothing wrong.
	marksIntact bool
	// as tells under which ids the rows were published. It is zero until the mapping is agreed.
	as missing.PublishedAs
	// paused is set while the table waits for a damaged record.
	paused bool
	agreement
	*progress
	// skippedPages remembers the pages of blocked rows that a paged read can skip.
	skippedPages skippedPages
	// limit is the most rows that the next batch reads. It is below poll.batch while rows are large or the stream is full.
	limit int
	// seed is for the digests of rows.
	seed maphash.Seed

	// lastRows is the number of rows that the last batch has read.
	lastRows int
	// refusedAt is when the stream last refused an atomic batch: see singleFor.
	refusedAt time.Time
	// unkept holds the rows that wait for a consumer, by aggregate.
	unkept map[int64]unkeptRow
}

// openTable prepares the statements for an outbox. It returns an *exitcode.Error if the table cannot be polled.
func (w *worker) openTable(ctx context.Context, o *source.Outbox) (*table, []*polled.Problem, error) {
	layout, err := o.Spec().ReadLayout(ctx, w.sql, "") // first, so that lockTable notices a column that is changed in between
	if err != nil {
		return nil, nil, fmt.Errorf("read the columns of %s: %w", o.Table.Name, err)
	}
	opened, mild, err := polled.Open(ctx, w.sql, o)
	if err != nil && w.replacesRecordedMark(ctx, o, layout.Mark) { // lockTable stops only this outbox if the privilege went with the former column
		opened, mild, err = polled.OpenReadOnly(ctx, w.sql, o)
	}
	if err != nil {
		return nil, nil, err
	}
	return &table{
		Outbox: o, described: opened.Described, sql: opened.SQL, findsPending: opened.FindsPending, indexAt: time.Now(), mapping: opened.SQL.Mapping(),
		limit: w.res.Config.Poll.Batch, progress: w.progress[o.Table.Name], seed: maphash.MakeSeed(), layout: layout,
	}, mild, nil
}

// announceTable logs what is doubtful about a table that was just opened, and keeps its columns for later sessions.
func (c *chores) announceTable(t *table, mild []*polled.Problem) {
	for _, problem := range mild {
		c.res.Log.Warn("outbox polling is slow", "table", t.Table.Name, "reason", problem.Seen, "hint", sqlcaution.Append(problem.Hint()))
	}
	t.described.Binding.Pin()
	c.res.Source.LogUnnamed(t.Outbox, t.described.Binding)
	c.logDoubt(t.described)
	c.showClash(t, "") // a batch of this session finds a clash that has lasted
}

// logDoubt warns if the order of a table is not exact. With polling, that concerns every event.
func (c *chores) logDoubt(t *outboxsql.Table) {
	order, _ := t.Order() // Examine has required one
	if doubt := order.Doubt(); doubt != "" {
		c.res.Log.Warn("events may be published out of order", "table", t.Name, "reason", doubt, "hint", "tidegate doctor prints the change that makes the order exact")
	}
}

// checkIndex chooses the statements of a locked table again, if that is due.
func (w *worker) checkIndex(ctx context.Context, t *table) error {
	if time.Since(t.indexAt) < indexEvery {
		return nil
	}
	order, err := t.described.Order()
	if err != nil {
		return err
	}
	access, err := t.described.Access(ctx, w.sql, order.Columns...)
	if err != nil {
		return err
	}
	t.sql = t.described.Polling(access.Indexed)
	t.findsPending = access.FindsPending
	t.indexAt = time.Now()
	return nil
}

// readStatement returns the statement and the arguments of readRows.
func (t *table) readStatement(parts []int32, blocked blockedRows, limit int) (string, []any) {
	if !t.sql.Whole {
		limit /= len(parts)
	}
	args := []any{blocked.aggregates, blocked.orderValues, parts, limit}
	retried := len(blocked.retried) > 0
	if retried {
		args = append(args, blocked.retried)
	}
	return t.sql.Read(retried), args
}

// progress is what the workers of an instance know together about an outbox.
type progress struct {
	floor floor
	// behindSince is when a batch first left rows behind, and nil once one has left none.
	behindSince atomic.Pointer[time.Time]
	// clash is nil unless the outbox is stopped because of a foreign table.
	clash atomic.Pointer[clash]
	// markStop is nil unless the outbox is stopped because the column of its mark was replaced.
	markStop atomic.Pointer[markStop]
}
