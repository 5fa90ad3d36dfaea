package faults_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// postgresFaults are faults of PostgreSQL.
func postgresFaults() []fault {
	return []fault{
		{
			name: "Postgres crash under a long transaction", description: "PostgreSQL is stopped in immediate mode while an old open transaction keeps restart_lsn from advancing, and started after the outage",
			short: 1, inject: crashPostgres,
		},
		{
			name: "Postgres restarted", description: "PostgreSQL is stopped in fast mode, and started at once",
			inject: func(tr *testRun) {
				tr.stopPostgres()
				tr.PG.Start(tr)
			},
		},
		{
			name: "Postgres stopped", description: "PostgreSQL is stopped in fast mode, and started after the outage",
			short: 1, inject: func(tr *testRun) {
				tr.stopPostgres()
				tr.waitOutage()
				tr.diagnose("refused")
				tr.PG.Start(tr)
			},
		},
		{
			name: "Postgres stopped while NATS is down", description: "PostgreSQL is stopped in fast mode while rows cannot be published; both are started after the outage",
			quick: []env.Mode{env.Slot}, short: 1, inject: stopPostgresWithoutNATS,
		},
		{
			name: "walsender terminated", description: "the walsender, or every session of a polling bridge, is terminated again and again during the outage",
			short: 1, manyRounds: true, inject: terminateWalsenders,
		},
		{
			name: "DDL on the outbox", description: "unmapped columns are added, filled, renamed, retyped and dropped; indexes, constraints and settings change; VACUUM FULL, CLUSTER, REINDEX",
			short: 1, inject: changeOutbox,
		},
	}
}

func crashPostgres(tr *testRun) {
	// The open transaction keeps restart_lsn from advancing: PostgreSQL must decode all WAL since then again, including what was confirmed.
	long := testkit.Connect(tr, tr.URL)
	if _, err := long.Exec(tr.Context(), "BEGIN; INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('long', 'l', 'never')"); err != nil {
		tr.Fatal(err)
	}
	tr.AwaitStored(tr, 200)
	testkit.Exec(tr, tr.URL, "CHECKPOINT")
	tr.waitOutage()
	tr.PG.Stop(tr, testkit.Immediate)
	tr.waitOutage()
	tr.PG.Start(tr)
}

// stopPostgres reports how long the shutdown takes. Stop fails before wal_sender_timeout, which would end a shutdown that the bridge blocks.
func (tr *testRun) stopPostgres() {
	tr.Helper()
	tr.Logf("round %d: the shutdown took %s", tr.round, tr.PG.Stop(tr, testkit.Fast))
}

func stopPostgresWithoutNATS(tr *testRun) {
	tr.NATS.Stop(tr)
	rows := tr.Rows(tr)
	testkit.Eventually(tr, patience, func() bool { return tr.Rows(tr) > rows+200 }, "rows are pending")
	tr.stopPostgres()
	tr.waitOutage()
	tr.PG.Start(tr)
	tr.NATS.Start(tr)
}

// terminateSessions terminates the walsender that holds the slot, or all sessions of polling bridges. It returns their number.
func (tr *testRun) terminateSessions() int {
	tr.Helper()
	if tr.Mode.Polls() {
		return testkit.Value[int](tr, tr.URL, `SELECT count(pg_terminate_backend(pid))::int FROM pg_stat_activity WHERE usename = $1`, tr.Role.Name)
	}
	return testkit.Value[int](tr, tr.URL, `SELECT count(pg_terminate_backend(active_pid))::int FROM pg_replication_slots WHERE active_pid IS NOT NULL`)
}

func terminateWalsenders(tr *testRun) {
	over := time.Now().Add(tr.outage)
	ended := 0
	for time.Now().Before(over) {
		ended += tr.terminateSessions()
		tr.wait(time.Duration(tr.random.Int64N(int64(400 * time.Millisecond))))
	}
	if ended == 0 {
		tr.Error("no session was terminated: the test proved nothing")
	}
}

// changeOutbox runs all statements in random order, except those that need an earlier one.
func changeOutbox(tr *testRun) {
	column := fmt.Sprintf("extra%d", tr.round)
	chains := [][]string{
		{
			"ALTER TABLE outbox ADD COLUMN {} text",
			"ALTER TABLE outbox ALTER COLUMN {} SET DEFAULT 'x'",
			"UPDATE outbox SET {} = 'y' WHERE seq % 10 = 0",
			"ALTER TABLE outbox RENAME COLUMN {} TO {}_b",
			"ALTER TABLE outbox ALTER COLUMN {}_b TYPE varchar(20)",
			"ALTER TABLE outbox DROP COLUMN {}_b",
		},
		{"ALTER TABLE outbox ADD COLUMN {}_n integer NOT NULL DEFAULT 7", "ALTER TABLE outbox DROP COLUMN {}_n"},
		{"CREATE INDEX {}_i ON outbox (created_at)", "CLUSTER outbox USING {}_i", "DROP INDEX {}_i"},
		{"CREATE INDEX CONCURRENTLY {}_c ON outbox (aggregate_id)", "REINDEX INDEX CONCURRENTLY {}_c", "DROP INDEX CONCURRENTLY {}_c"},
		{"ALTER TABLE outbox SET (fillfactor = 70)", "VACUUM FULL outbox", "ALTER TABLE outbox RESET (fillfactor)"},
		{"ALTER TABLE outbox ADD CONSTRAINT {}_k CHECK (aggregate_id <> '')", "ALTER TABLE outbox DROP CONSTRAINT {}_k"},
		{"ALTER TABLE outbox REPLICA IDENTITY FULL", "ALTER TABLE outbox REPLICA IDENTITY DEFAULT"},
		{"VACUUM outbox", "REINDEX TABLE outbox", "ANALYZE outbox"},
	}
	for len(chains) > 0 {
		i := tr.random.IntN(len(chains))
		testkit.Exec(tr, tr.URL, strings.ReplaceAll(chains[i][0], "{}", column))
		tr.wait(time.Duration(tr.random.Int64N(int64(200 * time.Millisecond))))
		if chains[i] = chains[i][1:]; len(chains[i]) == 0 {
			chains[i] = chains[len(chains)-1]
			chains = chains[:len(chains)-1]
		}
	}
}
