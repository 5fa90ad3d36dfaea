package polled

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Counter counts unpublished rows again and again. It remembers what it has seen, so later counts know more about waiting times.
// The zero value is ready, and only one goroutine may use it.
type Counter struct {
	oldest oldTransaction
	// turnovers has an entry for each table that was counted, by its name.
	turnovers map[string]turnover
}

// CountSource adds up the backlogs of a source's outboxes. It reads their definitions each time, because they may have changed.
// sql must not be in a transaction.
//
// It skips an outbox that is locked or cannot be read (see Sum.Skip), and returns the error of the first such one as unread.
func (c *Counter) CountSource(ctx context.Context, sql *pgx.Conn, src *source.Source) (all slotmonitor.Backlog, unread, err error) {
	described, err := src.Describe(ctx, sql)
	if err != nil {
		return all, nil, err
	}

	var (
		sum Sum
		// One migration often locks many outboxes, and only the first is waited for.
		locked  map[string]bool
		timeout error
	)
	counted, err := c.addTogether(ctx, sql, described, src.Outboxes, &sum)
	if err != nil {
		return all, nil, err
	}
	for _, o := range src.Outboxes {
		if counted[o.Table.Name] {
			continue
		}
		failure := timeout
		if !locked[o.Table.Name] {
			failure = c.addAlone(ctx, sql, described, o, &sum)
		}
		switch {
		case failure == nil:
			continue
		case ctx.Err() != nil, sql.IsClosed():
			return all, nil, failure
		case pgsession.IsLockTimeout(failure) && timeout == nil:
			timeout = failure
			if locked, err = outboxsql.Locked(ctx, sql, src.OutboxNames()); err != nil {
				return all, nil, err
			}
		}
		failure = fmt.Errorf("count rows of %s: %w", o.Table.Name, failure)
		sum.Skip(failure.Error(), 0)
		unread = cmp.Or(unread, failure)
	}
	all, err = c.Total(ctx, sql, &sum)
	return all, unread, err
}

// addAlone is Add in a transaction of its own, which waits only briefly for a lock. Otherwise a lock would look like a silent server.
func (c *Counter) addAlone(ctx context.Context, sql *pgx.Conn, described source.Described, o *source.Outbox, sum *Sum) error {
	return pgx.BeginTxFunc(ctx, sql, pgx.TxOptions{BeginQuery: "BEGIN; SET LOCAL lock_timeout = '1s'"}, func(pgx.Tx) error {
		t, _, err := Open(ctx, sql, described, o)
		if err != nil {
			return err
		}
		return c.Add(ctx, sql, t, sum)
	})
}

// Unpublished counts the unpublished rows of a source's outboxes once, also those that are not due. It leaves out an outbox that cannot be
// read, and returns its error in unread, by the name of its table. A lock timeout ends the whole count. Errors are *exitcode.Error.
func Unpublished(ctx context.Context, src *source.Source) (all slotmonitor.Backlog, unread map[string]error, err error) {
	defer func() { err = errorpolicy.ToExit(err) }()
	sql, err := src.ConnectSQL(ctx, "status")
	if err != nil {
		return all, nil, err
	}
	defer source.CloseSQL(ctx, sql)
	described, err := src.Describe(ctx, sql)
	if err != nil {
		return all, nil, err
	}

	var (
		counter Counter
		sum     Sum
		counted []Table
	)
	unread = map[string]error{}
	for _, o := range src.Outboxes {
		t, _, err := Open(ctx, sql, described, o)
		if err == nil {
			err = counter.Add(ctx, sql, t, &sum)
		}
		switch {
		case err == nil:
			counted = append(counted, t)
		case ctx.Err() != nil, sql.IsClosed(), pgsession.IsLockTimeout(err):
			return all, nil, err
		default:
			unread[o.Table.Name] = errorpolicy.ToExit(err)
		}
	}
	if all, err = counter.Total(ctx, sql, &sum); err != nil || !all.Rows.Known() {
		return all, unread, err
	}
	err = countNotDue(ctx, sql, counted, &all)
	return all, unread, err
}

// countTo is the number of unpublished rows at which counting stops.
const countTo = 100_000

// countNotDue adds the rows that wait for their time. A running bridge does not count them: there may be very many, for months.
func countNotDue(ctx context.Context, sql *pgx.Conn, tables []Table, all *slotmonitor.Backlog) error {
	const most = 10_000
	for _, t := range tables {
		if t.Described.Due == "" {
			continue
		}
		var rows int
		if err := byIndex(ctx, sql, t, t.SQL.CountNotDue(), most+1, &rows); err != nil {
			return err
		}
		all.NotDue += rows
		if all.NotDue > most {
			all.NotDue, all.MoreNotDue = most, true
		}
	}
	return nil
}

// Sum is a count that is under way.
type Sum struct {
	backlog slotmonitor.Backlog
	// dead counts the rows that wait for vacuum.
	dead int64
	// skipped is set if a table was not counted.
	skipped bool
}

// Skip adds a table that cannot be counted. behind is for how many seconds its rows are known to have waited, or 0.
func (s *Sum) Skip(why string, behind slotmonitor.Number) {
	s.backlog.Add(slotmonitor.Backlog{Rows: slotmonitor.Unknown(), Age: behind, Why: why})
	s.skipped = true
}

func (s *Sum) add(one slotmonitor.Backlog, a outboxsql.Activity) {
	s.backlog.Add(one)
	s.dead += a.Dead
}

// Reading is what PostgreSQL has said about the backlog of a table.
type Reading struct {
	activity outboxsql.Activity
	began    time.Time
	rows     int
	age      *float64
}

// QueueReading adds the statements that count a table to a batch, which then fills the result. They change settings until the transaction
// ends. The table must have the index of unpublished rows.
func QueueReading(batch *pgx.Batch, t Table) *Reading {
	r := &Reading{began: time.Now()}
	r.activity.Queue(batch, t.Described.Name)
	queueByIndex(batch, t, t.SQL.Count(), countTo+1, &r.rows, &r.age)
	return r
}

// Add counts a table. It reads no published row of a large one. After an error, sum is as it was.
func (c *Counter) Add(ctx context.Context, sql *pgx.Conn, t Table, sum *Sum) error {
	activity, err := outboxsql.ReadActivity(ctx, sql, t.Described.Name)
	if err != nil {
		return err
	}
	if !t.SQL.CountsCheaply(activity, t.FindsPending) {
		why := t.Name + " is large, and has no index of unpublished rows; tidegate doctor prints it"
		sum.add(slotmonitor.Backlog{Rows: slotmonitor.Unknown(), Age: t.Behind, Why: why}, activity)
		return nil
	}
	r := &Reading{activity: activity, began: time.Now()}
	if err := byIndex(ctx, sql, t, t.SQL.Count(), countTo+1, &r.rows, &r.age); err != nil {
		return err
	}
	return c.AddReading(ctx, sql, t, r, sum)
}

// AddReading is Add for a table that has been read.
func (c *Counter) AddReading(ctx context.Context, sql *pgx.Conn, t Table, r *Reading, sum *Sum) (err error) {
	one := slotmonitor.Backlog{Rows: slotmonitor.Number(min(r.rows, countTo)), More: r.rows > countTo}
	if r.age != nil {
		one.Age = slotmonitor.Number(*r.age)
	} else if r.rows > 0 {
		one.Age = slotmonitor.Unknown()
	}
	if one.Waited, err = c.waited(ctx, sql, t, one, r.began); err != nil {
		return err
	}
	sum.add(one, r.activity)
	return nil
}

// Total returns the result of a count.
func (c *Counter) Total(ctx context.Context, sql *pgx.Conn, sum *Sum) (all slotmonitor.Backlog, err error) {
	all = sum.backlog
	if sum.skipped && all.Age == 0 { // A higher age stays, so that it still raises its alert. But 0 would say that no row waits.
		all.Age = slotmonitor.Unknown()
	}
	all.SlowedBy, err = c.oldest.describe(ctx, sql, sum.dead)
	return all, err
}

// byIndex runs a count. Statistics from the time of a backlog would make the planner read the whole table.
func byIndex(ctx context.Context, sql *pgx.Conn, t Table, count string, limit int, results ...any) error {
	var together pgx.Batch // one implicit transaction
	queueByIndex(&together, t, count, limit, results...)
	return pgsession.SendBatch(ctx, sql, &together)
}

func queueByIndex(batch *pgx.Batch, t Table, count string, limit int, results ...any) {
	// A poller's connection has other settings than these.
	usual := []string{"enable_seqscan = off", "jit = off", "enable_sort = on", "enable_bitmapscan = on"}
	batch.Queue(outboxsql.SetLocal(append(usual, t.SQL.Settings()...)...))
	batch.Queue(count, limit).QueryRow(func(row pgx.Row) error { return row.Scan(results...) })
}
