package poller

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// contain keeps the error of a step with the outbox that the step was about. It ends the transaction, sets the outbox back, and returns nil, so
// that the others go on. It returns an error that concerns the session, such as a lost connection or any error of NATS. err may be nil.
//
// To the rows, a contained error is like the end of a session: stored rows that are not marked stay in their batch records.
func (w *worker) contain(ctx context.Context, t *table, err error) error {
	if err == nil || ctx.Err() != nil || w.sql.IsClosed() {
		return err
	}
	if kvrecord.StopsOneOutbox(err) { // the outbox waits until the key is written: see table.paused
		w.res.ReportDamage(err)
		return w.rollback(ctx)
	}
	if !concernsOneOutbox(err) || w.rollback(ctx) != nil {
		return err
	}
	w.budget.Add(-w.budget.Used()) // a failed look-up may have left the memory of its rows counted

	if pgsession.IsLockTimeout(err) {
		return w.setBackLocked(ctx, t)
	}
	// Each try after a refused mark would send the rows again that their stream has removed meanwhile.
	err = retryIfAltered(err)
	return w.stop(t, err, errorpolicy.IsCoded(err))
}

// concernsOneOutbox reports whether other outboxes may work despite an error. A wrong true hides a fault of the server only until it has
// reached every outbox: see stop.
func concernsOneOutbox(err error) bool {
	if errors.Is(err, errorpolicy.ErrHeldUp) || errors.As(err, new(errorpolicy.NATSError)) {
		return false
	}
	code := pgerr.Code(err)
	if len(code) < 2 {
		return errors.Is(err, errorpolicy.ErrOutboxChanged)
	}

	switch code[:2] {
	case "08", "25", "28", "53", "58": // the connection, a read-only server, the login, resources, the operating system
		return false
	case "57": // the server stops
		return code == pgerr.QueryCanceled
	}
	return true
}

// stop sets an outbox back because of an error. It returns the error, which ends the session, if no outbox is left that could be published.
// So a source with one outbox ends or retries as errorpolicy decides. A command reports every error at once.
func (w *worker) stop(t *table, err error, final bool) error {
	if w.res.ForCommand || len(w.tables) == 1 {
		return err
	}
	w.setbacks.fail(t.Table.Name, err, final)
	if w.setbacks.countFailed() == len(w.tables) {
		return err
	}
	return nil
}

// setBackLocked sets an outbox back after a lock timeout, and with it all others that are locked. One migration often locks many, and finding
// each by a try would cost a lock_timeout for each.
func (w *worker) setBackLocked(ctx context.Context, t *table) error {
	locked, err := findLocked(ctx, w.sql, w.res.Source)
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

// findLocked is outboxsql.Locked for the outboxes of a source.
func findLocked(ctx context.Context, sql *pgx.Conn, src *source.Source) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	return outboxsql.Locked(ctx, sql, src.OutboxNames())
}
