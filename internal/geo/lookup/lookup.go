// Package lookup reads the geometries that feature events refer to from PostGIS, in batches.
//
// Each row is answered from a snapshot in which the row's own transaction is visible. Without that, a feature could be reported
// missing because its commit was decoded before other sessions could see it. An answer is never older than the event, unless its
// status is geometry.StatusStale.
//
// A row that carries its geometry is answered by the same statement, without reading a table. What is published is identical to
// the last byte.
package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/buffers"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Table is a features table as configured.
type Table struct {
	Table string // "schema.table"
	// ID lists the columns of the key. Text must be castable to their types. A key of several columns is given as a PostgreSQL
	// array.
	ID         []string
	Version    string // version column; "" = none
	Geom       string // column of type geometry or geography
	AssumeSRID int    // for geometries with SRID 0; 0 = such geometries are unsupported
	MaxBytes   int    // larger geometries are left out, with bbox and routing point kept; 0 = no limit
	Point      geometry.PointMode
	Properties []string // columns that are read with the geometry
}

// Columns returns the columns that a look-up reads.
func (t *Table) Columns() []string {
	columns := slices.Concat(t.ID, []string{t.Version, t.Geom}, t.Properties)
	return slices.DeleteFunc(columns, func(name string) bool { return name == "" })
}

// Row is one feature to look up. Next fills Feature, which must not be nil. Its slices stay valid until it is filled again, or until Release.
type Row struct {
	Table   *Table
	ID      []byte      // key of the feature, as text
	Version []byte      // version that the event refers to, as text; nil = any
	XID     uint32      // transaction of the event, low 32 bits; 0 = do not wait for it
	Commit  decoder.LSN // LSN at which its commit record begins; 0 = unknown, and no standby is asked
	// Given means that the geometry at Version is known. It is in Geometry as PostgreSQL writes it; nil = null. The row still
	// waits until its transaction is visible.
	Given    bool
	Geometry []byte
	Feature  *geometry.Feature
	// Values holds the columns Table.Properties: the OIDs of their types, and the text of a record, as in `23 25 (7,"a b")`. It is
	// given or read with the geometry. Next writes it to Properties as a JSON object, unless that is too large.
	Values, Properties []byte
	// Unreadable is set if PostgreSQL cannot convert a property to UTF-8. The row must not be published without it.
	Unreadable error
	// SQLState is set if PostgreSQL could read nothing of the feature, as when a view fails to compute one of its columns.
	SQLState string

	// geography is set if the edges of the feature are great circles.
	geography bool
	// postponed is set if the last round has ended before this row.
	postponed bool
	// json is the GeoJSON that Next has written last, even if the caller has taken it out of Feature.
	json []byte
}

// Release clears r, and lets later look-ups reuse the memory of its GeoJSON, which must not be used any more. Calling it is optional.
func (r *Row) Release() {
	buffers.Put(r.json)
	*r = Row{}
}

// statementKey is what rows must have in common to be answered by one statement.
type statementKey struct {
	table *Table
	given bool
}

func (r *Row) statementKey() statementKey { return statementKey{r.Table, r.Given} }

// Lookup holds a connection to the primary and, if configured, one to a replica. It reconnects when they break. Only Waiting
// may be called concurrently with other methods.
type Lookup struct {
	// YieldsToLocks makes Next return PostgreSQL's lock timeout, instead of waiting until a table is free.
	YieldsToLocks bool
	// Crashes may be replaced before the first look-up, to share it with other Lookups.
	Crashes *Crashes

	replica   *replica // nil: only the primary is asked
	byPrimary int      // rows of the last batch that the replica left to the primary
	isReplica bool     // another server can answer instead: errors are returned, not retried
	server    server
	log       *slog.Logger
	silence   time.Duration // how long a server may be silent before it is checked
	session   *session
	asked     []*Row // rows of the last batch that need a server
	pending   []*Row
	reach     int // how many rows Next may ask for
	wait      atomic.Pointer[Wait]
	// failure is the error that the last Next was retrying when it ended; nil if there was none.
	failure error
	// asking is the first row of the last statement.
	asking *Row
	// refused is the result of Refused.
	refused *Row
	// planLifetime is how long a session relies on a plan.
	planLifetime time.Duration
}

// New returns a Lookup for connection strings or URLs in any form that pgconn reads. It does not connect. If first is not
// empty, it is the server to ask before the primary: a standby, or the primary through another address.
// login supplies credentials that may change. It may be nil.
func New(primary, first string, login Login, waits pgsession.Waits, log *slog.Logger) (*Lookup, error) {
	l, err := newLookup(server{primary, login, waits}, log)
	if err != nil || first == "" {
		return l, err
	}
	waits.Crowding = nil // the primary stands in
	other, err := newLookup(server{first, login, waits}, log)
	if err != nil {
		return nil, err
	}
	other.isReplica = true
	l.replica = &replica{Lookup: other, timeout: replayTimeout, pause: replicaPause}
	return l, nil
}

func newLookup(at server, log *slog.Logger) (*Lookup, error) {
	if at.login == nil {
		if _, err := parseURL(at.url); err != nil {
			return nil, err
		}
		at.login = func(_ context.Context, url string, connect func(string) error) error { return connect(url) }
	}
	return &Lookup{Crashes: NewCrashes(), server: at, log: log, silence: silence, reach: MostRows, planLifetime: planLifetime}, nil
}

// Login supplies the current credentials, like slot.Config.Login.
type Login func(ctx context.Context, url string, connect func(url string) error) error

// server is where to connect, how to log in, and how long to wait.
type server struct {
	url   string
	login Login
	waits pgsession.Waits
}

// connect reads the URL and its files anew. silence replaces that of s.waits.
func (s server) connect(ctx context.Context, silence pgsession.Silence, onNotice pgconn.NoticeHandler) (conn *pgconn.PgConn, err error) {
	s.waits.Silence = &silence
	err = s.waits.Crowding.WaitForRoom(ctx, s.url, func() error {
		return s.logIn(ctx, func(url string) error {
			config, err := parseURL(url)
			if err == nil {
				config.OnNotice = onNotice
				conn, err = s.waits.Open(ctx, config)
			}
			return pgsession.Decisive(err)
		})
	})
	return conn, err
}

// logIn calls connect with a URL that has the current credentials.
func (s server) logIn(ctx context.Context, connect func(url string) error) error {
	return s.login(ctx, s.url, connect)
}

func parseURL(connString string) (*pgconn.Config, error) {
	config, err := pgconn.ParseConfig(connString)
	if err != nil {
		return nil, fmt.Errorf("read look-up URL: %w", err)
	}
	slot.SetUp(config, cmp.Or(config.RuntimeParams["application_name"], "tidegate lookup"))
	delete(config.RuntimeParams, "replication") // may be set in postgres.replication_url
	config.DialFunc = slot.Dialer().DialContext
	return config, nil
}

// Close closes the connections. It may be called more than once.
func (l *Lookup) Close() {
	l.disconnect()
	if l.replica != nil {
		l.replica.disconnect()
	}
}

// Wait is what a row waits for in PostgreSQL.
type Wait struct {
	Why string
	// Cause is health.CauseCommitWaits, health.CausePostgresLock or "".
	Cause string
}

// Waiting returns what Next is waiting for, and whether it is waiting at all.
func (l *Lookup) Waiting() (Wait, bool) {
	if c := l.wait.Load(); c != nil {
		return *c, true
	}
	if l.replica != nil {
		return l.replica.Waiting()
	}
	return Wait{}, false
}

// Failure returns the error that the last Next was retrying when its context ended. It is nil if no attempt had failed.
func (l *Lookup) Failure() error { return l.failure }

// Refused returns a row whose statement has ended the last Next with an error of its table, such as a missing column or privilege. The rows
// with the same Table and Given share that statement. It is nil after any other result.
func (l *Lookup) Refused() *Row { return l.refused }

// Away returns why the replica does not answer; "" if it does, or if there is no replica.
func (l *Lookup) Away() string {
	if l.replica == nil {
		return ""
	}
	return l.replica.lastFailure
}

// ByPrimary returns how many rows of the last Next the replica left to the primary.
func (l *Lookup) ByPrimary() int { return l.byPrimary }

// MostRows is how many rows Next fills at most. A round trip of some milliseconds then takes less time than PostGIS needs for small shapes.
const MostRows = 1024

// Batch is Next for all rows, without a limit on their memory.
func (l *Lookup) Batch(ctx context.Context, rows []*Row) error {
	for len(rows) > 0 {
		n, err := l.Next(ctx, rows, math.MaxInt32)
		if err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

// Next fills the Feature of the first rows, and returns their number, which is at least 1 unless there are none. It stops when their geometries
// and properties reach room bytes, and at a row that is slow. The other rows may be changed too, and have to be passed again.
//
// It retries with backoff, without a time limit, while the server cannot be reached or a row's transaction is not visible. It returns only the
// errors of ctx and *exitcode.Error. If its waits are limited, it also returns the error of a wait that has reached them.
func (l *Lookup) Next(ctx context.Context, rows []*Row, room int) (int, error) {
	l.refused = nil
	rows = rows[:min(len(rows), l.reach)]
	if err := l.fillWithin(ctx, rows, max(room, 1)); err != nil {
		return 0, err
	}

	// The server also searches for the rows that it does not answer, so they must not outnumber the others by far.
	const growth = 8
	n := slices.IndexFunc(rows, func(r *Row) bool { return r.postponed })
	if n < 0 {
		l.reach = min(growth*l.reach, MostRows)
		return len(rows), nil
	}
	l.reach = min(growth*n, MostRows)
	return n, nil
}

// fillWithin fills each row or postpones it. It never postpones the first.
func (l *Lookup) fillWithin(ctx context.Context, rows []*Row, room int) error {
	l.asked = l.asked[:0]
	l.refreshSnapshot(ctx, rows)
	for _, r := range rows {
		r.postponed = false
		needsServer := !r.Given || r.Values != nil || !l.sees(r)
		if needsServer || !fillWithoutServer(r) {
			l.asked = append(l.asked, r)
		}
	}

	rows, l.byPrimary = l.asked, 0
	if l.replica != nil && len(rows) > 0 && l.Crashes.index(rows) < 0 { // only the primary judges suspects
		l.replica.Crashes = l.Crashes
		rows = l.replica.answer(ctx, l, rows, room)
		l.byPrimary = len(rows)
	}
	return l.fillWithRetries(ctx, rows, room)
}

// sees reports whether a row's transaction is known to be visible.
func (l *Lookup) sees(r *Row) bool {
	return r.XID == 0 || l.session != nil && l.session.snapshot.Sees(r.XID)
}

// refreshSnapshot takes a new snapshot if a row with a given geometry needs one. Errors are left to fillWithRetries, which runs into them again.
func (l *Lookup) refreshSnapshot(ctx context.Context, rows []*Row) {
	if l.session == nil || !slices.ContainsFunc(rows, func(r *Row) bool { return r.Given && !l.sees(r) }) {
		return
	}
	if err := l.session.takeSnapshot(ctx); err != nil {
		l.disconnect()
	}
}

// fillWithRetries fills rows from this server, and asks again for those whose commit is not visible yet. On the primary, it also reconnects after
// transient errors. On a replica it returns them, so that the primary answers instead. A fatal error on an older connection is tried once
// more on a new one, and then returned. It also ends with the cause of ctx, or with a *waitError: see hasWaitedEnough.
func (l *Lookup) fillWithRetries(ctx context.Context, rows []*Row, room int) error {
	defer l.wait.Store(nil)
	l.pending = append(l.pending[:0], rows...)
	unreachable, invisible := newBackoff(50*time.Millisecond), newBackoff(time.Millisecond)
	began := time.Now()
	l.failure = nil

	for len(l.pending) > 0 {
		wasConnected := l.session != nil
		err := l.queryPending(ctx, room)
		switch {
		case ctx.Err() != nil:
			l.disconnect()
			return context.Cause(ctx)
		case err == nil && len(l.pending) == 0:
			l.failure = nil
			return nil
		case err == nil: // the server has answered, but does not see some commits yet
			unreachable = newBackoff(50 * time.Millisecond)
			l.explainInvisible(ctx, l.pending[0].XID)
			err = invisible.wait(ctx)
		case l.isReplica:
			return err
		case isFatal(err) && wasConnected: // the session's view of the catalog may be out of date: ask again
			l.disconnect()
			err = nil
		case isFatal(err):
			if l.session != nil && concernsTable(err) {
				l.refused = l.asking
			}
			l.session.adviseGrants(ctx, err)
			l.disconnect()
			return err
		default:
			wait := Wait{Why: "geometry look-up: " + brief(err)}
			if pgerr.Is(err, pgerr.QueryCanceled) {
				wait.Why = "geometry look-up: PostGIS has not answered in time"
			}
			if pgerr.Is(err, pgerr.LockNotAvailable) {
				wait = Wait{"geometry look-up: lock timeout" + l.session.lockHolder(ctx), health.CausePostgresLock}
			}
			l.disconnect()
			l.failure = &waitError{wait.Why, err}
			if l.YieldsToLocks && pgerr.Is(err, pgerr.LockNotAvailable) || hasWaitedEnough(l.server.waits, began, err) {
				return l.failure
			}
			if before, _ := l.Waiting(); before != wait && pgsession.IsFull(err) {
				l.log.Warn("no connection is free for geometry look-ups; retrying", "error", brief(err), "hint", slot.Explain(err))
			}
			l.waitFor(wait)
			err = unreachable.wait(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasWaitedEnough reports whether a command that only looks must stop retrying after an error.
func hasWaitedEnough(waits pgsession.Waits, began time.Time, err error) bool {
	if pgerr.Is(err, pgerr.LockNotAvailable) {
		return waits.Limited() && time.Since(began) >= waits.Lock
	}
	return waits.Limited() && time.Since(began) >= waits.Answer
}

// waitError says what a look-up has waited for, and wraps its last error.
type waitError struct {
	cause string
	last  error
}

func (e *waitError) Error() string { return e.cause }
func (e *waitError) Unwrap() error { return e.last }

// queryPending connects if needed, and answers the pending rows in groups of one statementKey. Afterwards only the rows whose transaction
// was not visible are pending. After an error all rows stay pending, possibly reordered, and the next call fills them again. The first
// row stays the first. Rows beyond room are postponed, and are not pending any more.
func (l *Lookup) queryPending(ctx context.Context, room int) error {
	if l.session == nil {
		s, err := l.connect(ctx)
		if err != nil {
			return err
		}
		l.session = s
	}
	l.session.invisible = l.session.invisible[:0]
	l.session.received = 0
	for rest := l.pending; len(rest) > 0; {
		group := rest[:partition(rest)]
		rest = rest[len(group):]

		share := room - l.session.received
		if len(rest) > 0 { // the rows of the other groups may lie between these
			share -= share / 2
		}
		l.asking = group[0]
		if err := l.session.fillGroup(ctx, group, share); err != nil {
			return err
		}
	}
	l.pending = append(l.pending[:0], l.session.invisible...)
	return nil
}

// partition moves the rows with the same statementKey as the first row to the front, in their order, and returns their number.
func partition(rows []*Row) int {
	n := 0
	for i, r := range rows {
		if r.statementKey() == rows[0].statementKey() {
			copy(rows[n+1:i+1], rows[n:i])
			rows[n] = r
			n++
		}
	}
	return n
}

// explainInvisible records why the commit of xid is not visible yet, as far as this role may see.
func (l *Lookup) explainInvisible(ctx context.Context, xid uint32) {
	if _, already := l.Waiting(); !already { // usually over within milliseconds: not worth a query
		l.waitFor(Wait{invisible(xid), health.CauseCommitWaits})
		return
	}
	l.waitFor(Wait{l.session.whyInvisible(ctx, xid), health.CauseCommitWaits})
}

func (l *Lookup) waitFor(wait Wait) {
	if now, waiting := l.Waiting(); !waiting || now != wait {
		l.log.Debug("look-up is waiting", "cause", wait.Why)
	}
	l.wait.Store(&wait)
}

func (l *Lookup) disconnect() {
	if l.session == nil {
		return
	}
	l.session.close()
	l.session = nil
}

// maxBytes returns the limit in the form that the statement needs.
func (t *Table) maxBytes() int {
	if t.MaxBytes <= 0 || t.MaxBytes > math.MaxInt32 {
		return math.MaxInt32
	}
	return t.MaxBytes
}

// concernsTable reports whether the fatal error of a statement is about what it reads, and not about the connection or the database.
func concernsTable(err error) bool {
	refusal, is := errors.AsType[*exitcode.Error](err)
	return is && (refusal.Code == exitcode.Drift || refusal.Denied)
}

// isFatal reports whether err has an exit code, which classify gives to the errors that a retry cannot end.
func isFatal(err error) bool {
	var r *exitcode.Error
	return errors.As(err, &r)
}
