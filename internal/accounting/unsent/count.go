package unsent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Counter counts the unsent rows of a source's outboxes, again and again. Only one goroutine may use it.
type Counter struct {
	Source *source.Source
	// Timeout bounds each statement, and the reading of a stream.
	Timeout time.Duration
	// MayRecord lets the counter write what it finds to the records in NATS. Only the bridge that holds the slot may set it. It then also
	// sets Began, the LSN at which its walsender has begun to read.
	MayRecord bool
	Began     decoder.LSN
	// Adding names the outboxes whose older rows the bridge is copying. They are not counted.
	Adding []string
	// StaleUntil is set by Count if the running walsender may ignore a partition that was attached: see examineParts. Once the bridge has
	// confirmed this LSN, it must start a new walsender. It is 0 if none is needed.
	StaleUntil decoder.LSN
	// Skipped is set by Count. It describes the rows that a first start within skippedFor has left out because of slot.snapshot: skip.
	Skipped []slotmonitor.Unsent
	// Uncounted is set by Count: a sentence for each outbox whose count is unknown or out of date.
	Uncounted []string
	// Verified is set by Count: what continuous verification has recorded about each outbox. It is nil with polling.
	Verified []records.Verification
	// StaleRows is set by Count from the same records, by table. The entry of a record that cannot be read stays.
	StaleRows map[string]records.Stale

	// last holds the last count of each table, by its name. It is reported again while a new count would be too costly.
	last     map[string]*counted
	patience outboxsql.Patience
}

// counted is the last count of an outbox's unsent rows. It also holds the state of the table and the boundary at that time, to decide
// whether the count can be reused.
type counted struct {
	found  []slotmonitor.Unsent
	at     time.Time
	took   time.Duration
	access access
	// bytes is the size of the table at the last count. The larger it is, the longer the pause before the next scan.
	bytes    int64
	boundary outboxsql.Boundary
	// updates is PostgreSQL's count of the table's updated rows at that time (Activity.Updates). If it has not changed since, no old row
	// can have been made pending again. It is unknownUpdates if the attempt to read the rows has failed.
	updates int64
	// seen is used only with polling. It holds the ctids of the rows with an unknown status that the last count found, so that the next
	// can check them without a scan.
	seen []string
	// lost holds the rows that were deleted before they were published.
	lost records.Lost
	// searched is the SQL condition for the unproven rows that were last looked for in the stream. The search is repeated only when that
	// condition changes.
	searched string
	// err is why the present round has failed to count, or nil.
	err error
}

const (
	// recountAfter is how long a count that has found no unsent rows in a large table is reused, as long as the table has had no UPDATE.
	recountAfter = time.Hour
	// scanRate limits the scans of a large table, in bytes a second on average. A table of n bytes is scanned at most once in n/scanRate
	// seconds.
	scanRate = outboxsql.SmallTable / 100
	// scanPause is the shortest time between two scans of a large table.
	scanPause = 10 * time.Minute

	unknownUpdates = -1
)

// isThrottled reports whether it is too early to count again, so that counting does not burden the database. A count that took more than
// half a second waits 100 times as long, and a faster one 5 times. So a count of 2 s is repeated after 200 s, and one of 0.1 s after 0.5 s.
// A scan of a large table also waits for scanPause, or longer if scanRate demands it.
func (c *counted) isThrottled() bool {
	pause := max(scanPause, time.Duration(c.bytes/scanRate)*time.Second)
	if c.access.scans() && time.Since(c.at) < pause {
		return true
	}
	if c.took > time.Second/2 {
		return time.Since(c.at) < 100*c.took
	}
	return time.Since(c.at) < 5*c.took
}

// HasWork reports whether Count can find anything. It always can with a slot. With polling, it can only if an outbox has a status
// column, in which a row may be neither pending nor done.
func (c *Counter) HasWork() bool {
	hasStatus := func(o *source.Outbox) bool { return len(o.Spec().Published.Pending) > 0 }
	return !c.Source.Polls() || slices.ContainsFunc(c.Source.Outboxes, hasStatus)
}

// Count returns the unsent rows. For an outbox that cannot be read, it returns the last result as outdated, and an error.
// The other outboxes are still counted, so the result is of use with an error too. A costly count is not repeated at each call: see isThrottled.
func (c *Counter) Count(ctx context.Context, sql *pgx.Conn, conn *publish.Conn) (all []slotmonitor.Unsent, err error) {
	if c.last == nil {
		c.last = map[string]*counted{}
	}
	if c.StaleRows == nil {
		c.StaleRows = map[string]records.Stale{}
	}
	c.StaleUntil = 0
	c.Skipped = nil
	c.Uncounted = nil
	c.Verified = nil
	c.patience = outboxsql.Patience{}

	r := c.beginRound(ctx, sql, conn)
	for _, o := range c.Source.Outboxes {
		if c.last[o.Table.Name] == nil {
			c.last[o.Table.Name] = &counted{}
		}
		last := c.last[o.Table.Name]
		last.err = nil
		last.fail(r.count(ctx, o, last))
	}
	r.search.Finish(ctx)

	for _, o := range c.Source.Outboxes {
		last := c.last[o.Table.Name]
		found := slices.Concat(last.found, deleted(o.Table.Name, last.lost))
		_, unfit := r.described.Open(o)
		switch {
		case last.err != nil:
			found = slotmonitor.Outdated(found)
			if conn.Connected() { // an outage of NATS has its own report, so it is not repeated for each outbox
				c.noteUncounted(o.Table.Name, "could not be counted: "+errorpolicy.Describe(last.err))
			}
			err = errors.Join(err, fmt.Errorf("count unsent rows of %s: %w", o.Table.Name, last.err))
		case unfit != nil:
			found = slices.Concat(unknownValue(o, unfit), slotmonitor.Outdated(last.found), deleted(o.Table.Name, last.lost))
			c.noteUncounted(o.Table.Name, "are not counted, because the table is missing or does not fit the configuration")
		}
		all = append(all, found...)
	}
	return all, err
}

// round is the state of one call of Count, which counts the unsent rows of all outboxes.
type round struct {
	*Counter
	sql    *pgx.Conn
	conn   *publish.Conn
	search Search

	// described and surveyed hold the catalog entries of all outboxes, which are read once for the round. unread is the error of that
	// read, and every outbox then fails with it.
	described source.Described
	surveyed  map[string]outboxsql.Surveyed
	unread    error
}

func (c *Counter) beginRound(ctx context.Context, sql *pgx.Conn, conn *publish.Conn) *round {
	r := &round{Counter: c, sql: sql, conn: conn, search: Search{Source: c.Source, NATS: conn, Timeout: c.Timeout}}
	r.described, r.unread = c.Source.Describe(ctx, sql)
	if r.unread == nil && !c.Source.Polls() && len(c.Source.Outboxes) > 0 {
		r.surveyed, r.unread = outboxsql.Survey(ctx, sql, c.Source.OutboxNames())
	}
	return r
}

// count begins to count the unsent rows of one outbox, into last. The search for their messages may be put off, so last is complete
// only after r.search.Finish.
func (r *round) count(ctx context.Context, o *source.Outbox, last *counted) error {
	var verified records.Verified
	var recordErr error
	if !r.Source.Polls() {
		verified, recordErr = records.Of(r.Source, r.conn).ReadVerified(ctx, o.Table.Name)
		if recordErr == nil {
			r.StaleRows[o.Table.Name] = verified.Stale
		}
		if o.Replayable() != nil { // the rest of the record is about rows that stay in their table
			verified, recordErr = records.Verified{}, nil
		}
		if recordErr == nil {
			last.lost = verified.Lost
		}
		r.Verified = append(r.Verified, r.verification(o, verified, recordErr))
	}

	switch t := r.described.Fitting(o); {
	case r.unread != nil || t == nil:
		return r.unread
	case r.Source.Polls():
		return r.countPolled(ctx, r.sql, r.conn, o, t, last)
	case recordErr != nil:
		return recordErr
	case o.Replayable() == nil && !slices.Contains(r.Adding, o.Table.Name):
		return r.countBypassed(ctx, o, t, verified, last)
	}
	return nil
}

func (c *Counter) noteUncounted(table, why string) {
	c.Uncounted = append(c.Uncounted, table+": rows that nothing publishes "+why)
}

// read calls do in a read-only transaction. Each statement ends after c.Timeout. It waits at most a second for a lock, and much less after
// the first lock timeout of a count. So locked outboxes delay the others only briefly.
func (c *Counter) read(ctx context.Context, sql *pgx.Conn, do func(pgx.Tx) error) error {
	tx, err := outboxsql.BeginReadWith(ctx, sql, c.limits(c.Timeout)...)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	err = do(tx)
	c.patience.Note(err)
	return err
}

// limits returns the settings that give each statement a timeout of statement, and a short lock_timeout. So a count cannot hold up a
// migration for long.
func (c *Counter) limits(statement time.Duration) []string {
	c.patience.First = time.Second
	return []string{fmt.Sprint("statement_timeout = ", statement.Milliseconds()), c.patience.Setting(), "jit = off"}
}

// timed starts a stopwatch, and returns the function that stops it and adds the time to c.took. A round works on all outboxes in
// turns, so only the timed steps count as the cost of this one: see isThrottled.
func (c *counted) timed() func() {
	began := time.Now()
	return func() { c.spend(time.Since(began)) }
}

// spend adds d to the time that the count has taken, and makes now the end of the count, from which its pause is measured.
func (c *counted) spend(d time.Duration) { c.at, c.took = time.Now(), c.took+d }

// fail adds err to the errors that this outbox has had in the present round. It does nothing if err is nil.
func (c *counted) fail(err error) {
	if err != nil {
		c.err = errors.Join(c.err, err)
	}
}
