package poller

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// survey holds the definitions of some outboxes, as read from PostgreSQL's catalog at one time. Each start and each call of reopen reads
// a new one.
type survey struct {
	layouts   map[string]outboxsql.Layout
	described source.Described
	// locked names the outboxes that another session had locked during the start. The start has left out their checks, and reopen makes them
	// later.
	locked map[string]bool
	// neverPolled is set at the first start of a source. That start waits for a locked outbox instead of leaving it out. It has to record which
	// rows another relay has marked (the takeover), and a later start could not tell those marks from this source's.
	neverPolled bool
	// mayFail names the outboxes whose fault does not fail the start: see Starter.mayFail.
	mayFail map[string]bool
	// faults holds the errors of those that have failed a check of the start. The start leaves out their other checks, like those of locked ones.
	faults map[string]error
}

// readSurvey reads the columns and definitions of outboxes from PostgreSQL's catalog. It waits for no lock, so it also works while a
// migration has locked one of them.
func readSurvey(ctx context.Context, sql *pgx.Conn, outboxes []*source.Outbox) (s survey, err error) {
	specs := make([]outboxsql.Spec, len(outboxes))
	for i, o := range outboxes {
		specs[i] = o.Spec()
	}
	// Read the layouts before the definitions. If a column changes in between, the layout is then the outdated one, and takeLocks notices
	// that and has the table read again.
	if s.layouts, err = outboxsql.ReadLayouts(ctx, sql, specs); err != nil {
		return s, err
	}
	all, err := outboxsql.OpenAll(ctx, sql, specs)

	s.described = make(source.Described, len(all))
	for i, opened := range all {
		s.described[specs[i].Name] = opened
	}
	return s, err
}

// readable returns those of the outboxes that the start has found neither locked nor faulty.
func (s survey) readable(all []*source.Outbox) []*source.Outbox {
	return slices.DeleteFunc(slices.Clone(all), func(o *source.Outbox) bool { return s.locked[o.Table.Name] || s.faults[o.Table.Name] != nil })
}

// checkEach runs a check of the start for each of the outboxes that is readable. It keeps the error of one that may fail in s.faults,
// and returns any other. An outbox that waits for an operator's decision may always fail, because its configuration is right.
func (s survey) checkEach(outboxes []*source.Outbox, check func(*source.Outbox) error) error {
	for _, o := range s.readable(outboxes) {
		switch err := check(o); {
		case err == nil:
		case s.mayFail[o.Table.Name] && (isUnfit(err) || concernsOneOutbox(err)), errors.As(err, new(earlier.UndecidedError)):
			s.faults[o.Table.Name] = err
		default:
			return err
		}
	}
	return nil
}

// checkAll finds the outboxes that are missing, do not fit, or would get other message ids: see checkEach.
func (s survey) checkAll(ctx context.Context, r *instance.Resources, sql *pgx.Conn) error {
	err := s.checkEach(r.Source.Outboxes, func(o *source.Outbox) error {
		if !s.mayFail[o.Table.Name] { // openTables refuses it, after the checks that may know a better reason
			return nil
		}
		_, err := polled.TableOf(s.described, o)
		return err
	})
	if err != nil {
		return err
	}

	// One check covers all tables. Only if it fails is each table checked alone.
	if err := s.checkIDs(ctx, r, sql, s.readable(r.Source.Outboxes)); err == nil || len(s.mayFail) == 0 {
		return err
	}
	return s.checkEach(r.Source.Outboxes, func(o *source.Outbox) error { return s.checkIDs(ctx, r, sql, []*source.Outbox{o}) })
}

// checkIDs returns an error if some of the outboxes were published before under other message ids: see earlier.Search.CheckIDsOf.
// A damaged record of one outbox is no error here, because checkMapping pauses that outbox later.
// sql must have no short lock_timeout, because a check that times out counts as passed.
func (s survey) checkIDs(ctx context.Context, r *instance.Resources, sql *pgx.Conn, outboxes []*source.Outbox) error {
	some := source.Described{}
	for _, o := range outboxes {
		some[o.Table.Name] = s.described[o.Table.Name]
	}
	if err := r.Earlier().CheckIDsOf(ctx, sql, some); !kvrecord.StopsOneOutbox(err) {
		return err
	}
	return nil
}

// openTables hands the outboxes that pass their checks to the workers. It sets the others back, so that the chores try them again later.
// It returns the error of a faulty outbox instead, unless s.mayFail names it. A locked outbox is set back in either case.
func (c *chores) openTables(ctx context.Context, s survey) error {
	if err := c.res.Source.ReadTimeZone(ctx, c.db.Conn); err != nil {
		return err
	}
	if err := c.db.setPolling(ctx, !s.neverPolled); err != nil {
		return err
	}

	for _, t := range c.tables {
		if err := c.presence.show(ctx, c.res, c.db.Conn); err != nil {
			return err
		}
		_, err := polled.TableOf(s.described, t.Outbox)
		lockedSince := !s.neverPolled && c.setbacks.has(t) // a lock timeout at an earlier table has set back all locked ones
		isLocked := s.locked[t.Table.Name] || lockedSince
		if err == nil && isLocked {
			c.setbacks.lock(t.Table.Name, true, false)
			continue
		}

		o, err := t.examine(ctx, s)
		switch {
		case err == nil:
			t.admit(o, c.records)
			c.setbacks.end(t.Table.Name)
		case !pgsession.IsLockTimeout(err) && !s.mayFail[t.Table.Name] && s.faults[t.Table.Name] == nil:
			return err
		default:
			if err := c.containUnopened(ctx, t, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// reopen repeats the steps of a start for some outboxes that were set back. It reads their definitions, checks them, and records which
// rows another relay has marked (the takeover). It returns those that may be polled, and sets the others back again.
func (c *chores) reopen(ctx context.Context, tables []*table) (reopened []*table, err error) {
	if len(tables) == 0 {
		return nil, nil
	}
	s, err := readSurvey(ctx, c.db.Conn, outboxesOf(tables))
	if err != nil {
		return nil, err
	}
	// passing runs step for each table, and returns those for which it succeeds. The others are set back. An error that concerns all
	// outboxes is left in err, and no further step runs.
	passing := func(tables []*table, step func(*table) error) (passed []*table) {
		for _, t := range tables {
			if err == nil {
				err = c.presence.show(ctx, c.res, c.db.Conn)
			}
			if err != nil {
				return nil
			}
			if failure := step(t); failure != nil {
				err = c.containUnopened(ctx, t, failure)
			} else {
				passed = append(passed, t)
			}
		}
		return passed
	}

	// 1. Examine each table, and take its locks once. A table that is still locked is left out here, because the later steps have no short
	// lock_timeout, and would wait for it.
	openings := map[*table]*opening{}
	err = c.db.setPolling(ctx, true)
	tables = passing(tables, func(t *table) (err error) {
		if openings[t], err = t.examine(ctx, s); err != nil {
			return err
		}
		if _, _, err := openings[t].Described.TakeLocks(ctx, c.db.Conn, "", outboxsql.ClaimNone); pgsession.IsLockTimeout(err) || c.db.IsClosed() {
			return err
		}
		return c.db.rollback(ctx) // any refusal other than a lock is left to the first batch, which explains it
	})
	if err != nil || len(tables) == 0 {
		return nil, err
	}

	// 2. Check that their rows keep their message ids. One check covers all tables. Only if it fails is each table checked alone, to find
	// the one to set back.
	if err := c.db.setPolling(ctx, false); err != nil {
		return nil, err
	}
	if failure := s.checkIDs(ctx, c.res, c.db.Conn, outboxesOf(tables)); failure != nil {
		tables = passing(tables, func(t *table) error { return s.checkIDs(ctx, c.res, c.db.Conn, []*source.Outbox{t.Outbox}) })
	}

	// 3. Record the takeovers before the first batch. Afterwards, this source's marks could not be told from another relay's.
	tables = passing(tables, func(t *table) error { return recordTakeover(ctx, c.res, slotlock.None, t.Outbox, nil, c.added) })
	for _, t := range tables {
		t.admit(openings[t], c.records)
	}
	return tables, err
}

func outboxesOf(tables []*table) (all []*source.Outbox) {
	for _, t := range tables {
		all = append(all, t.Outbox)
	}
	return all
}

// containUnopened is contain for an error in opening a table. Some further errors then stop only that outbox: the table is missing, has
// changed, or does not fit the configuration. The chores try it again, because a migration may correct that.
func (c *chores) containUnopened(ctx context.Context, t *table, err error) error {
	if isUnfit(err) {
		return c.worker.stop(t, err, false)
	}
	return c.worker.contain(ctx, t, err)
}

// isUnfit reports whether an error in opening a table says that it is missing, has changed, or does not fit the configuration.
func isUnfit(err error) bool {
	isWrongSetUp := errorpolicy.IsCoded(err) && exitcode.Code(err) == exitcode.Usage
	wasDropped := errors.Is(err, pgx.ErrNoRows) // the table was dropped since the survey
	return isWrongSetUp || wasDropped || errorpolicy.IsDrift(err) || errorpolicy.IsSchema(err)
}

// examine checks that an outbox can be polled, and chooses its statements. It returns an *exitcode.Error if it cannot.
func (t *table) examine(ctx context.Context, s survey) (*opening, error) {
	if err := s.faults[t.Table.Name]; err != nil {
		return nil, err
	}
	layout := s.layouts[t.Table.Name]
	opened, mild, err := polled.Open(ctx, t.db.Conn, s.described, t.Outbox)
	if errorpolicy.IsCoded(err) && t.replacesRecordedMark(ctx, layout.Mark) {
		// A migration has replaced the column of the mark, and the role lacks the grant on the new one. Open the table without that check.
		// lockTable then reports the missing grant, and stops only this outbox.
		opened, mild, err = polled.OpenReadOnly(ctx, t.db.Conn, s.described, t.Outbox)
	}
	if refusal, is := errors.AsType[*exitcode.Error](err); is && refusal.Denied && t.wasRecreated(ctx, s) {
		refusal.Hint += incident.AfterReset
	}
	if err != nil {
		return nil, err
	}
	return &opening{Table: opened, mild: mild, layout: layout, newestRecords: &sync.Map{}, agreedAt: &atomic.Pointer[time.Time]{}}, nil
}

// wasRecreated reports whether the outbox was published from another table of its name. It is false if that cannot be read.
func (t *table) wasRecreated(ctx context.Context, s survey) bool {
	described, err := polled.TableOf(s.described, t.Outbox)
	if err != nil {
		return false
	}
	now, err := described.KeyForm()
	if err != nil {
		return false
	}
	was, err := records.Of(t.res.Source, t.res.Conn).StoredIDs(ctx, t.Outbox)
	return err == nil && was.Keys.Relation != 0 && !now.SameTable(was.Keys)
}

// admit hands an outbox that has passed all checks to the workers. It warns if polling will be slow, or the order inexact. It also pins the
// columns that the outbox uses, so that later sessions use the same ones.
func (t *table) admit(o *opening, known *batchRecords) {
	was := t.opened.Load() // an outbox that keeps failing is admitted for each try, which must not repeat the warnings
	if was == nil || len(was.mild) != len(o.mild) {
		for _, problem := range o.mild {
			t.res.Log.Warn("outbox polling is slow", "table", t.Table.Name, "reason", problem.Seen, "hint", sqlcaution.Append(problem.Hint()))
		}
	}
	o.Described.Binding.Pin()
	t.res.Source.LogUnnamed(t.Outbox, o.Described.Binding)
	// A poller has no other source of order than the columns. So if several rows may have the same time, any event may be affected.
	if doubt := o.orderDoubt(); doubt != "" && (was == nil || was.orderDoubt() != doubt) {
		t.res.Log.Warn("events may be published out of order", "table", o.Described.Name, "reason", doubt, "hint", "tidegate doctor prints the change that makes the order exact")
	}

	t.clash.Store(nil) // if the clash is still there, the next batch finds it again
	t.showClash("")
	t.floor.reset()
	t.opened.Store(o)
	t.adopt(known)
}

// orderDoubt returns why the order of the outbox's rows may be inexact, or "".
func (o *opening) orderDoubt() string {
	order, _ := o.Described.Order() // no error, because examine refuses a table without an order
	return order.Doubt()
}
