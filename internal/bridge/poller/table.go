package poller

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	partitions = outboxsql.Partitions
	// batchPartitions is the most partitions that one batch locks. The workers of four instances find work at the same time.
	batchPartitions = partitions / (4 * workers)
	// indexEvery is how often the chores check whether the index of unpublished rows was created or dropped.
	indexEvery = 30 * time.Second
)

// table is an outbox with what one worker knows about it.
type table struct {
	*source.Outbox
	// adopted is the result of the outbox's checks from which the other fields were copied: see adopt. It is nil, like
	// described and sql, until the outbox has passed those checks.
	adopted   *opening
	described *outboxsql.Table
	sql       *outboxsql.Polling
	// indexAt is when sql was chosen, by whether the table has an index of unpublished rows.
	indexAt time.Time
	// mapping describes how this worker reads the table. All instances must agree on it: see mapping.go.
	mapping string
	// layout describes the columns when the table was last locked or, before that, opened.
	layout outboxsql.Layout
	// lockedAt is when this worker last took the table's locks. It is zero if it never has, if the last attempt has failed, or if
	// tryAgain has cleared it so that they are taken again.
	lockedAt time.Time
	// as tells which message ids the table's rows may have had when they were published. It is zero until the instances have
	// agreed on the mapping.
	as missing.PublishedAs
	// paused is set while the mapping cannot be checked, as when a record of the table in the bucket is damaged. No row is
	// published meanwhile.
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

// opening holds what the first worker has found out about an outbox that has passed its checks. All workers read it, so it
// is never changed. The first worker replaces it with a new one instead.
type opening struct {
	polled.Table
	mild   []*polled.Problem
	layout outboxsql.Layout
	// as is copied to table.as. It is zero until the mapping is agreed, and only the first worker polls the outbox until then.
	as missing.PublishedAs
	// newestRecords holds the last batch record that any worker knows of each partition: see shareRecords.
	newestRecords *sync.Map
	// agreedAt is when a worker last saw that the recorded mapping is this instance's, and that no instance has asked to change
	// it.
	agreedAt *atomic.Pointer[time.Time]
}

// adopt copies the latest opening of an outbox into this worker's table.
//
// If the table's definition was read again, the worker forgets all that it knew of the table, including its batch records.
// The table may have been restored from a backup, so that published rows look unpublished. A worker searches the stream for
// such rows only if it does not know the partition's record yet.
func (w *worker) adopt(t *table) {
	o := t.opened.Load()
	if o == t.adopted {
		return
	}
	if o.Described != t.described {
		if t.described != nil {
			for _, part := range everyPartition() {
				delete(w.batchRecords, w.recordKey(t, part))
			}
		}
		*t = table{
			Outbox: t.Outbox, progress: t.progress, described: o.Described, layout: o.layout, mapping: o.SQL.Mapping(),
			indexAt: time.Now(), limit: w.res.Config.Poll.Batch, seed: maphash.MakeSeed(),
		}
	}
	t.adopted, t.sql, t.as = o, o.SQL, o.as
}

// amendOpening replaces the opening of a table by a changed copy.
func (c *chores) amendOpening(t *table, change func(*opening)) {
	next := *t.adopted
	change(&next)
	t.opened.Store(&next)
	c.adopt(t)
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
	// opened is nil until the outbox has passed its checks.
	opened atomic.Pointer[opening]
	floor  floor
	// behindSince is the time since which every batch has left rows unpublished. It is nil if the last batch has left none.
	behindSince atomic.Pointer[time.Time]
	// clash is nil unless the outbox is stopped because of a foreign table.
	clash atomic.Pointer[clash]
	// markStop is nil unless the outbox is stopped because the column that marks its rows as published was replaced.
	markStop atomic.Pointer[markStop]
}
