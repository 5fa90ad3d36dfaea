package pgsession_test

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Behind a pooler, a limit that outlasts its transaction would end the statements of the application.
func TestWithinLimitsOnlyItsTransaction(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	conn := testkit.Connect(t, testkit.SharedPostgres(t).URL("postgres"))
	const show = "SHOW statement_timeout"

	var during, after string
	read := func(tx pgx.Tx) error { return tx.QueryRow(ctx, show).Scan(&during) }
	if err := pgx.BeginFunc(ctx, conn, pgsession.Within(ctx, time.Hour, read)); err != nil {
		t.Fatal(err)
	}
	if err := conn.QueryRow(ctx, show).Scan(&after); err != nil {
		t.Fatal(err)
	}
	if during != "1h" || after != "0" {
		t.Errorf("the limit is %s, and %s after the transaction", during, after)
	}

	slow := func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "SELECT pg_sleep(30)")
		return err
	}
	if err := pgx.BeginFunc(ctx, conn, pgsession.Within(ctx, 0, slow)); err == nil {
		t.Error("a statement with no time left has run to its end")
	}
}
