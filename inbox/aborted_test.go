package inbox_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// trustingDriver is pgx, except that it does not look at the answer to COMMIT. Bun's pgdriver does not either.
type trustingDriver struct{ url string }

func (d trustingDriver) Driver() driver.Driver                        { return d }
func (d trustingDriver) Connect(context.Context) (driver.Conn, error) { return d.Open(d.url) }

func (trustingDriver) Open(url string) (driver.Conn, error) {
	conn, err := stdlib.GetDefaultDriver().Open(url)
	if err != nil {
		return nil, err
	}
	return trustingConn{conn.(*stdlib.Conn)}, nil
}

type trustingConn struct{ *stdlib.Conn }

func (c trustingConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	tx, err := c.Conn.BeginTx(ctx, options)
	return trustingTx{tx}, err
}

type trustingTx struct{ driver.Tx }

func (t trustingTx) Commit() error {
	if err := t.Tx.Commit(); !errors.Is(err, pgx.ErrTxCommitRollback) {
		return err
	}
	return nil
}

// ignoreErrors records events. For version 2 of two aggregates it then ignores an error, which only "saved" undoes with a savepoint.
func ignoreErrors(exec func(sql string, args ...any), events ...*inbox.Event) error {
	for _, e := range events {
		exec("INSERT INTO effect (aggregate, event, version) VALUES ($1, $2, $3)", e.AggregateID, e.ID, e.Version)
		switch {
		case e.Version == 2 && e.AggregateID == "aborted":
			exec("SELECT 1 / 0")
		case e.Version == 2 && e.AggregateID == "saved":
			exec("SAVEPOINT attempt")
			exec("SELECT 1 / 0")
			exec("ROLLBACK TO attempt")
		}
	}
	return nil
}

func (e *env) storeThatIgnoresErrors(t *testing.T, kind string) inbox.Store {
	withPgx := func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
		return ignoreErrors(func(sql string, args ...any) { _, _ = tx.Exec(ctx, sql, args...) }, events...)
	}
	withSQL := func(ctx context.Context, tx *sql.Tx, events []*inbox.Event) error {
		return ignoreErrors(func(sql string, args ...any) { _, _ = tx.ExecContext(ctx, sql, args...) }, events...)
	}
	pool := e.pool(t, e.url)
	db, trusting := stdlib.OpenDBFromPool(pool), sql.OpenDB(trustingDriver{e.url})
	t.Cleanup(func() { db.Close(); trusting.Close() })
	return map[string]inbox.Store{
		"pgx": inbox.Pgx(pool, oneByOne(withPgx)), "pgx batch": inbox.PgxBatch(pool, withPgx),
		"sql": inbox.SQL(db, oneByOne(withSQL)), "sql batch": inbox.SQLBatch(db, withSQL),
		"trusting": inbox.SQL(trusting, oneByOne(withSQL)), "trusting batch": inbox.SQLBatch(trusting, withSQL),
	}[kind]
}

func oneByOne[T any](many func(context.Context, T, []*inbox.Event) error) func(context.Context, T, *inbox.Event) error {
	return func(ctx context.Context, tx T, e *inbox.Event) error { return many(ctx, tx, []*inbox.Event{e}) }
}

// PostgreSQL answers the COMMIT of an aborted transaction with ROLLBACK, and not with an error.
func TestEventOfAnAbortedTransactionIsParked(t *testing.T) {
	forKinds(t, append([]string{"trusting", "trusting batch"}, kinds...), func(t *testing.T, e *env, kind string) {
		c := e.consumerOn(t, e.storeThatIgnoresErrors(t, kind), inbox.Config{Attempts: 1})
		wantParked := func(attempts int) {
			t.Helper()
			parked, err := c.Parked(t.Context())
			if err != nil || len(parked) != 1 || parked[0].Event != "app/public.outbox/aborted-2" || parked[0].Attempts != attempts {
				t.Fatalf("parked are %+v, want only the aborted event after %d attempts: %v", parked, attempts, err)
			}
			e.waitApplied(t, "aborted", 1)
			if handled := c.Stats().Handled; handled != 7 {
				t.Errorf("%d events count as handled, want 7", handled)
			}
		}
		drain(t, c, versions(3, "good", "aborted", "saved")...)
		wantParked(1)
		e.waitApplied(t, "good", 1, 2, 3)
		e.waitApplied(t, "saved", 1, 2, 3)

		testkit.Exec(t, e.url, "UPDATE tidegate_inbox.parked SET retry_at = now()")
		drain(t, c)
		wantParked(2)
	})
}
