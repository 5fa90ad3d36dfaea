package poller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// retryIfAltered makes the error about a dropped or renamed column transient. The table is then described again, which reports
// a column that is needed.
func retryIfAltered(err error) error {
	if pgerr.Is(err, pgerr.UndefinedColumn) {
		return fmt.Errorf("a table was altered: %s: %w", err.Error(), errorpolicy.ErrOutboxChanged)
	}
	return err
}

// lockTable is takeLocks without partitions, for a transaction that has begun, or for a check outside any.
func (w *worker) lockTable(ctx context.Context, t *table) (locked bool, err error) {
	_, locked, err = w.takeLocks(ctx, t, "", outboxsql.ClaimNone)
	return locked, err
}

// takeLocks takes the table locks for marking rows before the batch reads any. Taking them later would deadlock with REINDEX. In the same
// round trip it runs the statement before, and claims partitions. It also sets t.layout, which cannot change while the locks are held.
//
// If the server refuses, as after a lock timeout, it ends the transaction. If a new mark lacks its privilege, it returns false and no error.
func (w *worker) takeLocks(ctx context.Context, t *table, before string, claim outboxsql.Claim) (parts []int32, locked bool, err error) {
	t.lockedAt = time.Time{}
	layout, parts, err := t.described.TakeLocks(ctx, w.sql, before, claim)
	if pgerr.Code(err) != "" {
		if failed := w.rollback(ctx); failed != nil {
			return nil, false, errors.Join(err, failed)
		}
	}

	if pgerr.Is(err, pgerr.InsufficientPrivilege) {
		return nil, false, w.stopIfGrantWasDropped(ctx, t, err)
	}
	if pgerr.Code(err) != "" && !pgsession.IsLockTimeout(err) { // the statement that locks may not fit a new type of the mark
		layout, _ = t.described.ReadLayout(ctx, w.sql, "")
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
// depend on the columns, so the table must be described again.
func (t *table) changeTo(now outboxsql.Layout) error {
	if now.Mark.Replaces(t.layout.Mark) {
		return errMarkReplaced
	}
	if column := now.Retyped(t.layout); column != "" {
		return fmt.Errorf("column %s has another type: %w", column, errorpolicy.ErrOutboxChanged)
	}
	return nil
}

// prepareFinish are the statements that must precede finishRows. Without SET CONSTRAINTS, a deferred constraint would fail the commit.
const prepareFinish = outboxsql.UndoSettings + "; SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT finish"

// finishRows marks or deletes rows. If the application has locked one of them, it releases its own row locks and tries again,
// because the application may be waiting for those. It keeps trying until ctx ends, unless it has to give way to other outboxes.
func (w *worker) finishRows(ctx context.Context, t *table, statement string, args ...any) (done pgconn.CommandTag, err error) {
	var locked error
	for err == nil {
		if done, err = w.sql.Exec(ctx, statement, args...); !pgsession.IsLockTimeout(err) {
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
		if _, err = w.sql.Exec(ctx, "ROLLBACK TO finish"); err == nil {
			err = retry.Sleep(ctx, tick)
		}
	}

	if err != nil && locked != nil && isOverdue(ctx) {
		return done, fmt.Errorf("%w: another session has locked a pending row: %w", errorpolicy.ErrHeldUp, locked)
	}
	if outboxsql.IsRefusal(err) {
		return done, w.adviseOnRefusal(ctx, t, err)
	}
	return done, err
}

// mayGiveWay reports whether the last free worker may leave stored rows unmarked, instead of waiting for their locks while no worker
// serves the other outboxes. A later batch must find their messages, or it would store them twice. So the stream must not remove any by itself.
func (w *worker) mayGiveWay(t *table) bool {
	return len(w.tables) > 1 && t.Stream.Retention == jetstream.LimitsPolicy && t.Stream.MaxMsgsPerSubject <= 0
}

// adviseOnRefusal adds what helps if a constraint or a trigger of the application has refused a mark or a deletion. It first rolls back to the
// savepoint of prepareFinish, so that the catalog can be read. It never returns nil.
func (w *worker) adviseOnRefusal(ctx context.Context, t *table, refusal error) error {
	if _, err := w.sql.Exec(ctx, "ROLLBACK TO finish"); err != nil {
		return errors.Join(refusal, err)
	}

	advice := t.described.AdviseOnRefusal(ctx, w.sql, refusal)
	err := fmt.Errorf("%s published rows: %w", polled.Finishes(t.described.Marks), refusal)
	if isRetried := errorpolicy.Fatal(refusal) == nil; isRetried {
		return fmt.Errorf("%w; %s", err, advice)
	}
	return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: advice}
}
