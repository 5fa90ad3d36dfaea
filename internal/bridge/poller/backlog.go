package poller

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// countTo is the number of unpublished rows at which counting stops.
const countTo = 100_000

// showBacklog updates the number of unpublished rows and the age of the oldest, every monitor.interval.
func (p *Poller) showBacklog(ctx context.Context) error {
	if time.Since(p.countedAt) < p.res.Config.Monitor.Interval {
		return nil
	}
	p.countedAt = time.Now()

	// A count that waited for a locked outbox would stop the others, and leave its last numbers standing.
	var all slotmonitor.Backlog
	_, err := p.sql.Exec(ctx, "BEGIN; "+outboxsql.SetLocal(yieldSoon), pgx.QueryExecModeSimpleProtocol)
	if err == nil {
		all, err = p.backlog(ctx)
	}
	if err == nil || pgsession.IsLockTimeout(err) {
		if _, err := p.sql.Exec(ctx, "rollback"); err != nil {
			return err
		}
	}

	if err == nil {
		p.res.Metrics.Slot.ShowBacklog(all)
		return nil
	}
	p.res.Metrics.Slot.ShowUncounted(err)
	if pgsession.IsLockTimeout(err) { // the next batch reports the lock
		return nil
	}
	return err
}

// Counter counts the unpublished rows of a source again and again, without NATS. Only one goroutine may use it.
type Counter struct{ p *Poller }

// NewCounter returns a counter for a source that no poller uses.
func NewCounter(src *source.Source) Counter { return Counter{&Poller{res: instance.NewResources(src)}} }

// Count returns the backlog. It reads the definitions of the tables each time, because they may have changed.
func (c Counter) Count(ctx context.Context, sql *pgx.Conn) (slotmonitor.Backlog, error) {
	c.p.sql = sql
	c.p.tables = nil
	if err := c.p.openTables(ctx); err != nil {
		return slotmonitor.Backlog{}, err
	}
	return c.p.backlog(ctx)
}

// Unpublished counts the unpublished rows of a source's outboxes. It needs no running bridge. Errors are *exitcode.Error.
func Unpublished(ctx context.Context, src *source.Source) (all slotmonitor.Backlog, err error) {
	p := &Poller{res: instance.NewResources(src)}
	defer func() { err = errorpolicy.ToExit(err) }()
	defer p.close()
	if p.sql, err = src.ConnectSQL(ctx, "status"); err != nil {
		return all, err
	}
	if err := p.openTables(ctx); err != nil {
		return all, err
	}
	if all, err = p.backlog(ctx); err != nil || !all.Rows.Known() {
		return all, err
	}
	err = p.countNotDue(ctx, &all)
	return all, err
}

// countNotDue adds the rows that wait for their time. A running bridge does not count them: there may be very many, for months.
func (p *Poller) countNotDue(ctx context.Context, all *slotmonitor.Backlog) error {
	const most = 10_000
	for _, t := range p.tables {
		if t.described.Due == "" {
			continue
		}
		var rows int
		if err := p.byIndex(ctx, t, t.sql.CountNotDue(), most+1, &rows); err != nil {
			return err
		}
		all.NotDue += rows
		if all.NotDue > most {
			all.NotDue, all.MoreNotDue = most, true
		}
	}
	return nil
}

// backlog adds up the backlogs of all tables. It remembers what it has seen in p.turnovers and p.oldest, so later calls know more about waiting
// times.
func (p *Poller) backlog(ctx context.Context) (all slotmonitor.Backlog, err error) {
	var dead int64
	for _, t := range p.tables {
		activity, err := t.described.Activity(ctx, p.sql)
		if err != nil {
			return all, err
		}
		one, err := p.count(ctx, t, activity)
		if err != nil {
			return all, err
		}
		all.Add(one)
		dead += activity.Dead
	}
	all.SlowedBy, err = p.oldest.describe(ctx, p.sql, dead)
	return all, err
}

// count returns the backlog of one table. It reads no published row of a large one.
func (p *Poller) count(ctx context.Context, t *table, a outboxsql.Activity) (one slotmonitor.Backlog, err error) {
	if !t.sql.CountsCheaply(a, t.findsPending) {
		why := t.Table.Name + " is large, and has no index of unpublished rows; tidegate doctor prints it"
		return slotmonitor.Backlog{Rows: slotmonitor.Unknown(), Age: p.timeBehind(t), Why: why}, nil
	}
	var (
		rows int
		age  *float64
	)
	began := time.Now()
	if err := p.byIndex(ctx, t, t.sql.Count(), countTo+1, &rows, &age); err != nil {
		return one, err
	}
	one.Rows, one.More = slotmonitor.Number(min(rows, countTo)), rows > countTo
	if age != nil {
		one.Age = slotmonitor.Number(*age)
	} else if rows > 0 {
		one.Age = slotmonitor.Unknown()
	}
	one.Waited, err = p.waited(ctx, t, one, began)
	return one, err
}

// byIndex runs a count. Statistics from the time of a backlog would make the planner read the whole table.
func (p *Poller) byIndex(ctx context.Context, t *table, count string, limit int, results ...any) error {
	// The count of another table may have changed the settings of the transaction.
	usual := []string{"enable_seqscan = off", "jit = off", "enable_sort = on", "enable_bitmapscan = on"}
	var together pgx.Batch // one implicit transaction
	together.Queue(outboxsql.SetLocal(append(usual, t.sql.Settings()...)...))
	together.Queue(count, limit).QueryRow(func(row pgx.Row) error { return row.Scan(results...) })
	return p.sql.SendBatch(ctx, &together).Close()
}

// timeBehind stands in for the age of a backlog that is not counted: for how many seconds rows of the table have been left unpublished.
func (p *Poller) timeBehind(t *table) slotmonitor.Number {
	// A command runs no batches, so it cannot know.
	if t.progress == nil {
		return slotmonitor.Unknown()
	}
	var longest time.Duration
	if since := t.behindSince.Load(); since != nil {
		longest = time.Since(*since)
	}
	for _, r := range p.parked.rows {
		if r.Table == t.Table.Name && r.State == parking.Parked {
			longest = max(longest, time.Since(r.ParkedAt))
		}
	}
	return slotmonitor.Number(longest.Seconds())
}
