package poller

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	partitions = outboxsql.Partitions
	// batchPartitions is the most partitions that one batch locks. It is small enough that all workers of four instances can each run a
	// batch of one outbox at the same time.
	batchPartitions = partitions / (4 * workers)
	// indexEvery is how often the chores check whether the index of unpublished rows was created or dropped.
	indexEvery = 30 * time.Second
)

// table is one worker's own view of an outbox: its definition, the SQL statements that poll it, and the state between batches. It runs
// those statements on the worker's connection, and only the worker's goroutine changes it. Other types read its fields, but only the table
// and its batch set them.
type table struct {
	*source.Outbox
	res *instance.Resources
	db  *connection
	// adopted is the result of the outbox's last checks, from which described and sql were copied: see adopt. described is the table's
	// definition, and sql has the statements that poll it. All three are nil until the outbox has passed the checks of a start.
	adopted   *opening
	described *outboxsql.Table
	sql       *outboxsql.Polling
	// indexAt is when the table was last checked for an index of unpublished rows. The statements in sql depend on whether it has one.
	indexAt time.Time
	// mapping describes how this worker reads the table, such as the columns that give the aggregate and the order. All instances must
	// agree on it: see mappingRecord.
	mapping string
	// layout describes the table's columns as they were when this worker last locked it. Before the first lock, it is that of the opening.
	// A difference at the next lock shows a migration: see changeTo.
	layout outboxsql.Layout
	// lockedAt is when this worker last took the table's locks. checkTable takes them again lockEvery later, to notice faults while the
	// outbox is empty. It is zero if the worker never has, if the last attempt has failed, or after lockSoon.
	lockedAt time.Time
	// as tells how the message ids of the table's rows are made, now and under earlier configurations. A search of the stream needs it to
	// recognize their messages. It is zero until the instances have agreed on the mapping.
	as missing.PublishedAs
	// paused is set while the mapping cannot be checked, as when a record of the table in the bucket is damaged. No row is
	// published meanwhile.
	paused bool
	agreement
	*progress
	// ahead is what searchAhead has found. It is zero once the table's group has had its turn in the pass.
	ahead foundAhead
	// skippedPages remembers the rows that wait behind parked rows, so that readPaged need not fetch them for each batch.
	skippedPages skippedPages
	// limit is the most rows that the next batch reads. It is below poll.batch while rows are large or the stream is full.
	limit int
	// seed is the seed of the hash that digestOf computes of a row's event. Two such hashes can be compared only if they have the same
	// seed.
	seed maphash.Seed

	// lastRows is the number of rows that the last batch has read. It is only a guess at the capacity that the next batch's slices need.
	lastRows int
	// refusedAt is when the stream last refused an atomic batch of this table. For singleFor after that, its messages are sent singly.
	refusedAt time.Time
	// refusesReturning is set once PostgreSQL has refused to return the rows that it marks, as it does if the table has a DO INSTEAD rule.
	refusesReturning bool
	// unkept holds the rows that are not published because their stream would drop them for lack of a consumer: see unkeptRow. The key is
	// the hash of the aggregate.
	unkept map[int64]unkeptRow
}

// opening holds what the first worker has found out about an outbox that has passed its checks. All workers read it, so it
// is never changed. The first worker replaces it with a new one instead.
type opening struct {
	polled.Table
	mild   []*polled.Problem
	layout outboxsql.Layout
	// as tells how the message ids of the outbox's rows are made, now and under earlier configurations. Each worker copies it to table.as.
	// It is zero until the instances have agreed on the mapping, and only the first worker polls the outbox until then.
	as missing.PublishedAs
	// newestRecords holds the newest batch record that any worker of this instance knows, for each partition. It saves reading that record
	// from NATS: see batchRecords.share.
	newestRecords *sync.Map
	// agreedAt is when a worker last read the mapping record, and found this instance's mapping and no request to change it. The other
	// workers then need not read the record again: see agree.
	agreedAt *atomic.Pointer[time.Time]
}

// adopt copies the latest opening of the outbox into this worker's table.
//
// If the table's definition was read again, the worker forgets all that it knew of the table, including its batch records.
// The table may have been restored from a backup, so that published rows look unpublished. A worker searches the stream for
// such rows only if it does not know the partition's record yet.
func (t *table) adopt(known *batchRecords) {
	o := t.opened.Load()
	if o == t.adopted {
		return
	}
	if o.Described != t.described {
		if t.described != nil {
			known.forget(t)
		}
		*t = table{
			Outbox: t.Outbox, res: t.res, db: t.db, progress: t.progress, described: o.Described, layout: o.layout, mapping: o.SQL.Mapping(),
			indexAt: time.Now(), limit: t.res.Config.Poll.Batch, seed: maphash.MakeSeed(),
		}
	}
	t.adopted, t.sql, t.as = o, o.SQL, o.as
}

// amendOpening changes the opening of a table for all workers. They may be reading the present one, so it applies change to a copy,
// and stores that. Only the chores call it, and change must keep the definition.
func (t *table) amendOpening(change func(*opening)) {
	next := *t.adopted
	change(&next)
	t.opened.Store(&next)
	t.adopted, t.sql, t.as = &next, next.SQL, next.as
}

// readStatement returns the query that reads the due rows of some partitions, and its arguments. limit is the total for all
// partitions: see readRows.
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

// progress is the state of an outbox that the workers of an instance share, such as its definition, where a search may begin, and why it is
// stopped. Each field is safe for concurrent use. The workers reach it through their tables.
type progress struct {
	// opened is the outbox's latest opening, which each worker copies: see adopt. It is nil until the outbox has passed the checks of a
	// start.
	opened atomic.Pointer[opening]
	floor  floor
	// lockLog lets a worker use the result of an earlier search: see foundAhead.
	lockLog lockLog
	// behindSince is the time since which every batch has left rows unpublished. It is nil if the last batch has left none. It is reported
	// as the lag of the outbox: see timeBehind.
	behindSince atomic.Pointer[time.Time]
	// clash is nil unless the outbox is stopped because marking a row of a foreign table would mark other rows too.
	clash atomic.Pointer[clash]
	// markStop is nil unless the outbox is stopped because the column that marks its rows as published was replaced.
	markStop atomic.Pointer[markStop]
	// unmarked holds the partitions in which the marks of stored rows were refused.
	unmarked unmarked
}

// beginBatch returns the statements that begin a batch. pollingSettings steer the planner to the index of unpublished rows.
// If the table has no such index, the batch undoes that, and lets the planner choose.
func (t *table) beginBatch() string {
	if t.sql.Indexed {
		return beginByIndex
	}
	return beginAsPlanned
}
