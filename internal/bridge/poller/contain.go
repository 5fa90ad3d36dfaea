package poller

import (
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// contain keeps the error of one outbox from stopping the others. If err concerns only the table t, such as a lock timeout or a missing
// grant, it rolls the transaction back, sets the outbox back, and returns nil. If err concerns all outboxes, such as a lost connection or
// a failure of NATS, it returns err, which ends the session. err may be nil.
//
// The rollback may undo the marks of stored rows. The batch records still list those rows, so the next batch finds them in the stream.
func (w *worker) contain(ctx context.Context, t *table, err error) error {
	if err == nil || ctx.Err() != nil || w.db.IsClosed() {
		return err
	}
	if kvrecord.StopsOneOutbox(err) { // a record of this outbox is damaged, and it waits until that is repaired: see table.paused
		w.res.ReportDamage(err)
		return w.db.rollback(ctx)
	}
	if !concernsOneOutbox(err) || w.db.rollback(ctx) != nil {
		return err
	}
	w.budget.Add(-w.budget.Used()) // a failed look-up may have left the memory of its rows counted

	own, _ := errors.AsType[outboxError](err)
	if own.lockedFeatures {
		w.setbacks.lockFeatures(t.Table.Name, err)
		return nil
	}
	if pgsession.IsLockTimeout(err) {
		return w.setBackLocked(ctx, t)
	}
	// After a refused mark, each further try would send the unmarked rows again, if their stream has removed their messages meanwhile.
	final := isRefusedMark(err) && t.streamRemoves() || errors.Is(err, errUnmarkedRemoved)
	return w.stop(t, retryIfAltered(err), final)
}

// outboxError marks an error that concerns only one outbox, although it may have no SQLSTATE that shows this.
type outboxError struct {
	error
	// refusedMark is set if the application has kept stored rows from being marked or deleted.
	refusedMark bool
	// lockedFeatures is set if another session has locked the outbox's feature table.
	lockedFeatures bool
}

func (e outboxError) Unwrap() error { return e.error }

func isRefusedMark(err error) bool {
	own, _ := errors.AsType[outboxError](err)
	return own.refusedMark
}

// streamRemoves reports whether the outbox's stream removes consumed messages, or has a limit for each subject. A later batch may then
// not find the messages of rows that were left unmarked, and would store them twice.
func (t *table) streamRemoves() bool {
	return t.Stream.Retention != jetstream.LimitsPolicy || t.Stream.MaxMsgsPerSubject > 0
}

// concernsOneOutbox reports whether other outboxes may work despite an error. A wrong false interrupts healthy outboxes. A wrong true
// does little harm: a fault of the whole server soon makes every outbox fail, and stop then ends the session.
func concernsOneOutbox(err error) bool {
	if errors.Is(err, errorpolicy.ErrHeldUp) || errors.As(err, new(errorpolicy.NATSError)) {
		return false
	}
	if errors.As(err, new(outboxError)) || mayBeOfForeignServer(err) {
		return true
	}
	code := pgerr.Code(err)
	if len(code) < 2 {
		return errors.Is(err, errorpolicy.ErrOutboxChanged)
	}

	switch code[:2] {
	case "08", "25", "28", "53", "58": // these classes concern the whole server: connection, read-only, login, resources, system
		return false
	case "57": // the server is stopping, unless only this statement was cancelled
		return code == pgerr.QueryCanceled
	}
	return true
}

// mayBeOfForeignServer reports whether PostgreSQL may only be passing on the failure of another server, such as that of a foreign
// partition. The poller's own session survives such an error. It either is about a connection, or has a context, such as the remote statement.
func mayBeOfForeignServer(err error) bool {
	server, answered := errors.AsType[*pgconn.PgError](err)
	if !answered || server.SeverityUnlocalized != "ERROR" {
		return false
	}
	const ofPooler = "08P01"
	return server.Where != "" || strings.HasPrefix(server.Code, "08") && server.Code != ofPooler
}

// stop sets an outbox back because of an error, and returns nil. With final, this process does not try the outbox again.
//
// It returns the error instead if all outboxes have failed, if the source has only one, or if the poller runs for a command. That ends
// the session, and errorpolicy decides whether another follows. But an outbox that waits for an operator's decision ends no command.
func (w *worker) stop(t *table, err error, final bool) error {
	endsCommand := w.res.ForCommand && !errors.As(err, new(earlier.UndecidedError))
	if endsCommand || len(w.tables) == 1 {
		return err
	}
	w.setbacks.fail(t.Table.Name, err, final)
	if w.setbacks.countFailed() == len(w.tables) {
		return err
	}
	return nil
}

// setBackLocked sets an outbox back after a lock timeout. It also sets back every other outbox that pg_locks shows as locked. One
// migration often locks many, and finding each by a try would cost one lock_timeout each.
func (w *worker) setBackLocked(ctx context.Context, t *table) error {
	locked, err := findLocked(ctx, w.db.Conn, w.res.Source)
	if err != nil {
		return err
	}
	for name := range locked {
		w.setbacks.lock(name, true, false)
	}
	_, seen := locked[t.Table.Name]
	w.setbacks.lock(t.Table.Name, seen, true)
	return nil
}

// findLocked returns the names of the source's outboxes that another database session has locked: see outboxsql.Locked.
func findLocked(ctx context.Context, sql *pgx.Conn, src *source.Source) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	return outboxsql.Locked(ctx, sql, src.OutboxNames())
}
