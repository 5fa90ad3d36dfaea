// Package drift checks whether the publication and the tables still yield every row. PostgreSQL does not report when they stop
// doing so: the rows are missing from the replication stream. So the bridge confirms nothing beyond the start of the last check
// that found no change.
//
// The state outlives sessions and, through the checkpoint, the process. So a change that was reverted while no bridge ran is
// found too.
package drift

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Monitor checks the publication and the tables of one source.
type Monitor struct {
	// MayHaveParked reports whether rows of a table may be parked. It is set before Begin. If it is nil, they may.
	MayHaveParked func(ctx context.Context, table string) bool

	source *source.Source

	// lock is held during a check. It guards the fields up to verified.
	lock chan struct{}
	// sql is the connection of Check. It stays closed if the source has a shared one.
	sql source.LazySQL
	// server identifies the database to which the fields below belong.
	server string
	// baseline is the last catalog that yielded every row.
	baseline *slot.Catalog
	// recalled is the checkpoint's whole catalog, or what Recall has set.
	recalled *slot.Catalog
	// removed and uncounted are set by readDeparted.
	removed   slot.Dropped
	uncounted []string
	// last is the last catalog that was read.
	last *slot.Catalog
	// lastGood is the start of the last check that found no change.
	lastGood Point
	// confirmedAtStart is the slot's confirmed_flush_lsn when the session began.
	confirmedAtStart decoder.LSN
	// columns holds the columns of each outbox, for the advice after drift.
	columns map[string][]event.Column
	// held is a check that counts only once earlier commits have reached a standby: see verifyReplicated.
	held *heldCheck
	// warned holds the tables and columns that warnUnsent has logged, and without a column those of warnDropped.
	warned map[[2]string]bool
	// columnsRead is the catalog for which warnUnsent has last read the columns.
	columnsRead *slot.Catalog
	// featuresChecked is the last catalog with which checkFeatures has passed.
	featuresChecked *slot.Catalog

	verified atomic.Pointer[Catalog]
	standbys atomic.Pointer[standbys]
	// hurry makes Watch check without waiting for its next tick.
	hurry chan struct{}
	// awaitedInVain is the value of standbys for whose replacement MayWait has stopped waiting.
	awaitedInVain *standbys
}

// Point is a time on the server's clock, with the LSN at that time.
type Point struct {
	At  time.Time
	LSN decoder.LSN
}

func (p Point) String() string { return fmt.Sprintf("%s (%s)", p.LSN, p.At.UTC().Format(time.RFC3339)) }

// checkTimeout bounds one check.
const checkTimeout = 5 * time.Second

// errAltering means that a check is inconclusive: a change may be committed in the WAL and not be visible yet.
var errAltering = errors.New("a transaction that alters publication or tables has not ended")

// New returns a monitor for a source.
func New(src *source.Source) *Monitor {
	m := &Monitor{source: src, sql: src.UnwatchedSQL("drift"), lock: make(chan struct{}, 1), hurry: make(chan struct{}, 1), warned: map[[2]string]bool{}}
	m.standbys.Store(&standbys{replaced: make(chan struct{})})
	return m
}

// acquire takes the lock; release returns it.
func (m *Monitor) acquire(ctx context.Context) error {
	select {
	case m.lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (m *Monitor) release() { <-m.lock }

// Verified returns the catalog of the session's last check that found no change, or nil before the first one.
func (m *Monitor) Verified() *Catalog { return m.verified.Load() }

// SafeLSN returns the LSN up to which publication and tables are known to have yielded every row. It is 0 while Verified returns nil. Any
// goroutine may call both.
func (m *Monitor) SafeLSN() decoder.LSN {
	if c := m.verified.Load(); c != nil {
		return c.catalog.LSN
	}
	return 0
}

// Begin checks publication and tables before a session. They are compared with the last check of this process or, through the
// checkpoint, of another one. Without an earlier check of this database, only their present state counts. If the check is
// inconclusive, the session starts anyway, and confirms nothing until a later check succeeds.
func (m *Monitor) Begin(ctx context.Context, sql *pgx.Conn, srv *slot.Server, cp *publish.Checkpoint) error {
	if err := m.acquire(ctx); err != nil {
		return err
	}
	defer m.release()
	m.verified.Store(nil)
	m.held = nil
	if server := fmt.Sprintf("%s/%d", srv.SystemID, srv.DatabaseOID); m.server != server {
		m.server = server
		m.baseline = nil
		m.last = nil
		m.lastGood = Point{}
	}
	if err := m.loadBaseline(cp); err != nil {
		return err
	}
	m.confirmedAtStart = 0
	if srv.Slot != nil {
		m.confirmedAtStart = srv.Slot.Confirmed
	}
	if err := m.readDeparted(ctx, sql, m.confirmedAtStart); err != nil {
		return err
	}
	columnsErr := m.readOutboxColumns(ctx, sql) // drift is reported first, because it may be the cause
	if columnsErr != nil && sql.IsClosed() {
		return columnsErr // the check would only say that the connection is closed
	}
	if err := m.check(ctx, sql); err != nil && !errors.Is(err, errAltering) {
		return err
	}
	return columnsErr
}

// readOutboxColumns sets m.columns.
func (m *Monitor) readOutboxColumns(ctx context.Context, sql *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	columns, err := outboxsql.ColumnsOfAll(ctx, sql, m.source.Slot.Tables)
	if err != nil {
		return fmt.Errorf("read columns of the outboxes: %w", err)
	}
	m.columns = columns
	return nil
}

// check compares once. If it returns nil, everything before its start may be confirmed once it is replicated. A *slot.DriftError in an *exitcode.Error
// is drift. Any other error leaves the result unknown.
func (m *Monitor) check(ctx context.Context, sql *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	began := time.Now()
	now, err := m.source.ReadCatalog(ctx, sql, m.known())
	m.noteStandbys(now)
	if err != nil {
		return err
	}
	m.addDeparted(now)
	last := m.last
	m.last = now
	if m.baseline == nil || last == nil || !m.baseline.Equal(now) {
		if err := m.compare(ctx, sql, now); err != nil {
			m.persistDrift(now)
			return err
		}
	}
	m.baseline = now
	m.warnDropped(now)
	if m.lastGood == (Point{}) {
		m.lastGood = Point{now.At, now.LSN}
	}
	waiting, err := m.readWaiting(ctx, sql, now)
	if err != nil {
		return err
	}
	if now.Open(last) {
		return errAltering
	}
	horizon := history.Horizon{XID: now.OldestXID, LSN: now.LSN}
	return m.verifyReplicated(&heldCheck{now, horizon, began, waiting})
}

// compare returns an error if a change leaves rows out or may have done so. Rows of a table
// that is new in the configuration cannot be missing. A dropped table is no error.
//
// An unfit publication is not reported as a loss of rows if there is no baseline, if the baseline is of another publication, or if only new
// tables are concerned. Its error is then returned as it is. A source without outboxes gets errorpolicy.ErrNoPublication in place of drift.
func (m *Monitor) compare(ctx context.Context, sql *pgx.Conn, now *slot.Catalog) error {
	err := m.source.EnsureRemaining(ctx, sql, m.known(), m.source.Slot.Tables, false)
	var missing *slot.DriftError
	switch {
	case len(m.source.Slot.Tables) == 0 && errors.As(err, &missing):
		fix := missing.Fix
		if errors.Is(err, slot.ErrPublicationMissing) { // without the warning about the slot, which no outbox needs
			fix = slot.CreatePublicationSQL(m.source.Slot.Publication, nil, false)
		}
		return fmt.Errorf("check %s: %s: %w; to fix it: %s", missing.Object, missing.Seen, errorpolicy.ErrNoPublication, fix)
	case m.baseline == nil, len(m.source.Slot.Tables) == 0:
		return err
	case err == nil:
		err = m.baseline.Compare(now)
	case m.baseline.Publication() != now.Publication():
		return err
	case sql.IsClosed(): // a second check would only say that, and hide the cause
		return err
	default: // the publication is unfit, which is drift only if it concerns the tables of the baseline
		known := m.source.EnsureRemaining(ctx, sql, m.baseline, m.baseline.Names(), false)
		if known == nil {
			known = m.baseline.Compare(now)
		}
		if known == nil {
			return err
		}
		err = known
	}
	return m.driftError(err, m.lastGood, Point{now.At, now.LSN})
}

// Check runs a check during a session. It also warns of unsent columns, and checks the features' publication. Those steps come last, so
// SafeLSN may have advanced although they return an error.
func (m *Monitor) Check(ctx context.Context) error {
	if err := m.acquire(ctx); err != nil {
		return err
	}
	defer m.release()
	connecting, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	sql, done, err := m.sql.Borrow(connecting)
	if err != nil {
		m.noteStandbys(nil)
		return err
	}
	defer done()
	if err := m.check(ctx, sql); err != nil {
		return err
	}
	if err := m.warnUnsent(ctx, sql); err != nil {
		return err
	}
	return m.checkFeatures(ctx, sql)
}

// watchEvery is the interval of checks in Watch.
const watchEvery = time.Second

// Watch checks once at its start, and then when due returns true, at most once a second, or when MayWait needs it. It returns nil when
// ctx ends. It returns an error of due, drift, or the finding that PostgreSQL would count the bridge as a synchronous standby.
// Every other result of a check, including nil, is passed to report. due and report run on the caller's goroutine.
func (m *Monitor) Watch(ctx context.Context, due func() (bool, error), report func(error)) error {
	defer m.Disconnect()
	ticker := time.NewTicker(watchEvery / 4)
	defer ticker.Stop()

	var last time.Time
	failed := false
	for {
		hurried := false
		select {
		case <-ctx.Done():
			return nil
		case <-m.hurry:
			hurried = true
		case <-ticker.C:
		}
		isDue, err := due()
		if err != nil {
			return err
		}
		isFirst := last.IsZero()
		if !isFirst && !hurried && (time.Since(last) < watchEvery || !isDue) {
			continue
		}

		last = time.Now()
		err = m.Check(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case errorpolicy.IsDrift(err), errorpolicy.IsSynchronous(err):
			return err
		case err != nil && !failed:
			m.source.Log.Warn("drift check failed; nothing is confirmed", "error", err)
		case err == nil && failed:
			m.source.Log.Info("drift check succeeded again")
		}
		failed = err != nil
		report(err)
	}
}

// checkFeatures checks the features' publication, if the catalog has changed. A change there leaves no event out, so there is nothing to accept.
func (m *Monitor) checkFeatures(ctx context.Context, sql *pgx.Conn) error {
	was, now := m.featuresChecked, m.last
	if was != nil && was.FeaturesVersion == now.FeaturesVersion && maps.Equal(was.Features, now.Features) {
		return nil
	}
	err := m.source.EnsureFeatures(ctx, sql, m.known(), false)
	if err == nil {
		m.featuresChecked = now
	}
	var (
		drifted *slot.DriftError
		refused *slot.RefusedError
	)
	if errors.As(err, &drifted) || errors.As(err, &refused) {
		return &exitcode.Error{Code: exitcode.Drift, Err: err, Hint: slot.Explain(err)}
	}
	return err
}

// Disconnect closes the connection that Check uses.
func (m *Monitor) Disconnect() {
	_ = m.acquire(context.Background()) // does not block for long: checks are bounded
	defer m.release()
	m.sql.Close(context.Background())
}
