package drift

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

// leaveOpen runs a statement in a transaction, and returns the function that commits it.
func leaveOpen(t *testing.T, url, sql string) (commit func()) {
	conn := testkit.Connect(t, url)
	run := func(sql string) {
		_, err := conn.Exec(t.Context(), sql)
		if err != nil {
			t.Fatal(err)
		}
	}
	run("BEGIN; " + sql)
	return func() { run("COMMIT") }
}

func TestATableSettlesWhenAllTransactionsFromBeforeItsPublicationHaveEnded(t *testing.T) {
	const write = "SELECT pg_current_xact_id()"
	url := testkit.SharedPostgres(t).URL("postgres")
	sql := testkit.Connect(t, url)
	var m member
	settles := func(version string) bool {
		err := m.settle(t.Context(), sql, version)
		if err != nil {
			t.Fatal(err)
		}
		return m.settled != 0
	}

	for i, commit := range []func(){leaveOpen(t, url, write), leaveOpen(t, url, write)} {
		if settles("added") {
			t.Fatalf("it has settled after %d of 2 transactions", i)
		}
		commit()
	}

	commitLater := leaveOpen(t, url, write)
	defer commitLater()
	testkit.Eventually(t, time.Minute, func() bool { return settles("added") }, "it does not wait for a later transaction")
	if settles("added again") {
		t.Error("a table that was added again does not wait")
	}
}

func TestANewSessionKeepsTheBaselineAndNeedsItsOwnCheck(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (id int); CREATE PUBLICATION tidegate FOR TABLE outbox")
	text := fmt.Sprintf("{source: {name: app}, postgres: {url: %q}, nats: {url: 'nats://127.0.0.1:1'}, outboxes: [{table: public.outbox}]}", url)
	cfg, _, err := config.Load(config.Options{File: "test", Text: text, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	m, sql := New(src), testkit.Connect(t, url)
	begin := func(when string, database uint32, confirms, drifted bool) {
		t.Helper()
		err := m.Begin(t.Context(), sql, &slot.Server{DatabaseOID: database}, nil)
		if (m.SafeLSN() != 0) != confirms || errorpolicy.IsDrift(err) != drifted {
			t.Errorf("%s: %s may be confirmed; error %v", when, m.SafeLSN(), err)
		}
	}

	begin("at first", 1, true, false)
	commit := leaveOpen(t, url, "ALTER PUBLICATION tidegate SET (publish = 'insert')")
	begin("during a change", 1, false, false)
	commit()
	begin("after the change", 1, false, true)
	begin("at the next attempt", 1, false, true)
	begin("in another database", 2, true, false)
}
