package poller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// retryIfAltered turns PostgreSQL's error about an unknown column into errorpolicy.ErrOutboxChanged, which is retried. A
// migration may have dropped or renamed the column. The retry reads the table's definition again, and reports the column if
// the outbox needs it.
func retryIfAltered(err error) error {
	if pgerr.Is(err, pgerr.UndefinedColumn) {
		return fmt.Errorf("a table was altered: %s: %w", err.Error(), errorpolicy.ErrOutboxChanged)
	}
	return err
}

// lockTable takes the table locks of takeLocks, but locks no partition. Inside a transaction the locks last until its end.
// Outside one, the call only checks that the table can be locked and has not changed.
func (t *table) lockTable(ctx context.Context) (locked bool, err error) {
	_, locked, err = t.takeLocks(ctx, "", outboxsql.ClaimNone)
	return locked, err
}

// takeLocks takes the table locks that marking rows will need, before the batch reads any row. Taking them later could
// deadlock with REINDEX. In the same round trip, it runs the SQL in the argument before, and locks the partitions that claim
// selects. It also sets t.layout, the table's columns, which cannot change while the locks are held.
//
// If PostgreSQL refuses, as after a lock timeout, it rolls the transaction back. It returns false without an error if it has
// stopped the outbox instead: see stopIfGrantWasDropped.
func (t *table) takeLocks(ctx context.Context, before string, claim outboxsql.Claim) (parts []int32, locked bool, err error) {
	t.lockedAt = time.Time{}
	layout, parts, err := t.described.TakeLocks(ctx, t.db.Conn, before, claim)
	if pgerr.Code(err) != "" {
		if failed := t.db.rollback(ctx); failed != nil {
			return nil, false, errors.Join(err, failed)
		}
	}

	if pgerr.Is(err, pgerr.InsufficientPrivilege) {
		return nil, false, t.stopIfGrantWasDropped(ctx, err)
	}
	if pgerr.Code(err) != "" && !pgsession.IsLockTimeout(err) { // the locking statement may have failed because the mark has a new type
		layout, _ = t.described.ReadLayout(ctx, t.db.Conn, "")
	}
	if changed := t.changeTo(layout); changed != nil {
		return nil, false, changed
	}

	locked = err == nil
	if locked {
		t.layout, t.lockedAt = layout, time.Now()
	}
	return parts, locked, err
}

// changeTo returns an error if a column has changed since t.layout, and otherwise nil. Statements and messages
// depend on the columns, so the table must be described again. On another server it ends the session, because only a new one looks for
// lost commits.
func (t *table) changeTo(now outboxsql.Layout) error {
	if now.HasMoved(t.layout) {
		return errorpolicy.ErrMoved
	}
	if now.Mark.Replaces(t.layout.Mark) {
		return errMarkReplaced
	}
	if column := now.Retyped(t.layout); column != "" {
		return fmt.Errorf("column %s has another type: %w", column, errorpolicy.ErrOutboxChanged)
	}
	return nil
}

// prepareFinish holds the statements that must precede finishRows. SET CONSTRAINTS makes a deferred constraint refuse the
// statement that marks the rows, where the error can be explained, and not the commit.
const prepareFinish = outboxsql.UndoSettings + "; SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT finish"

// finishRows runs the statement that marks or deletes rows, and returns how many it has finished: see countFinished. If the application
// has locked one of them, the statement times out. finishRows then releases the row locks that it has taken, because the application
// may be waiting for those, and tries again.
//
// It keeps trying until ctx ends. The exception is when all workers would be waiting like this, and none would serve the
// other outboxes. The last one then gives up, if mayGiveWay allows it.
func (w *worker) finishRows(ctx context.Context, t *table, statement string, args ...any) (done int, err error) {
	var locked error
	for err == nil {
		if done, err = t.countFinished(ctx, statement, args); !pgsession.IsLockTimeout(err) {
			break
		}
		if locked == nil {
			waiting := w.awaitingRows.Add(1)
			defer w.awaitingRows.Add(-1)
			if waiting == workers && w.mayGiveWay(t) {
				return done, err
			}
		}
		locked = err
		if _, err = w.db.Exec(ctx, "ROLLBACK TO finish"); err == nil {
			err = retry.Sleep(ctx, tick)
		}
	}

	if err != nil && locked != nil && isOverdue(ctx) {
		return done, fmt.Errorf("%w: another session has locked a pending row: %w", errorpolicy.ErrHeldUp, locked)
	}
	if outboxsql.IsRefusal(err) {
		return done, t.adviseOnRefusal(ctx, err)
	}
	return done, err
}

// countFinished runs a statement that marks or deletes rows, and returns how many are certainly finished. A row that a trigger has left
// pending does not count. It returns 0 if a rule of the table keeps it from knowing.
func (t *table) countFinished(ctx context.Context, statement string, args []any) (int, error) {
	if t.described.Deletes {
		done, err := t.db.Exec(ctx, statement, args...)
		return int(done.RowsAffected()), err
	}

	if !t.refusesReturning {
		var stays bool
		marked := 0
		rows, _ := t.db.Query(ctx, statement+t.sql.ReturningPending(), args...) // ForEachRow returns the error of the query too
		_, err := pgx.ForEachRow(rows, []any{&stays}, func() error {
			if !stays {
				marked++
			}
			return nil
		})
		if !pgerr.Is(err, pgerr.FeatureNotSupported) {
			return marked, err
		}
		if _, err := t.db.Exec(ctx, "ROLLBACK TO finish"); err != nil {
			return 0, err
		}
	}
	_, err := t.db.Exec(ctx, statement, args...)
	t.refusesReturning = t.refusesReturning || err == nil
	return 0, err
}

// mayGiveWay reports whether a worker may stop waiting for locked rows, and leave them unmarked although their messages are
// stored. That helps only if there are other outboxes to serve.
//
// A later batch then reads these rows again, and must find their messages in the stream, or it would store them twice. So it
// is not allowed if the stream removes consumed messages, or has a limit for each subject.
func (w *worker) mayGiveWay(t *table) bool {
	return len(w.tables) > 1 && !t.streamRemoves()
}

// adviseOnRefusal adds what helps if a constraint or a trigger of the application has refused a mark or a deletion. It first rolls back to the
// savepoint of prepareFinish, so that the catalog can be read. It never returns nil.
func (t *table) adviseOnRefusal(ctx context.Context, refusal error) error {
	if _, err := t.db.Exec(ctx, "ROLLBACK TO finish"); err != nil {
		return errors.Join(refusal, err)
	}

	advice := outboxsql.AdviseOnRefusal(ctx, t.db.Conn, t.described.Name, refusal)
	err := fmt.Errorf("%s published rows: %w", polled.Finishes(t.described.Marks), refusal)
	if isRetried := errorpolicy.Fatal(refusal) == nil; isRetried {
		return fmt.Errorf("%w; %s", err, advice)
	}
	return refusedMark(err, advice)
}

// refusedMark returns the error for stored rows that the application keeps from being marked or deleted.
func refusedMark(err error, advice string) error {
	return outboxError{error: &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: advice}, refusedMark: true}
}
