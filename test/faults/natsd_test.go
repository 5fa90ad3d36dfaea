package faults_test

import (
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// natsdFaults are faults of a single nats-server.
func natsdFaults() []fault {
	return []fault{
		{
			name: "kill -9 nats-server", description: "the server is killed, and started again after the outage; nothing is confirmed, marked or deleted in the meantime",
			quick: []env.Mode{env.Delete}, short: 2, manyRounds: true, inject: killNATS, check: checkReady,
		},
		{
			name: "nats-server restarted", description: "the server is shut down, and started at once",
			inject: func(tr *testRun) { tr.NATS.Restart(tr) }, check: checkReady,
		},
	}
}

// killNATS checks that no row committed after the server died is confirmed to PostgreSQL. Rows that were stored before may still
// be confirmed.
func killNATS(tr *testRun) {
	tr.NATS.Kill9(tr)
	rows := tr.Rows(tr)
	testkit.Eventually(tr, patience, func() bool { return tr.Rows(tr) > rows }, "a row is committed that NATS cannot have stored")
	limit := tr.walEnd()
	tr.waitOutage()
	tr.followToStoppedNATS()
	testkit.Eventually(tr, patience, func() bool { return tr.Rows(tr) >= rows+50 }, "rows are committed during the outage")
	if tr.Mode.Polls() {
		query := "SELECT (SELECT count(*) FROM " + tr.Table.Rows() + ") - count(*) FROM " + tr.Mode.Unpublished()
		if done := testkit.Value[int](tr, tr.URL, query); done > rows {
			tr.Errorf("round %d: %d rows are marked or deleted; at most %d can be stored", tr.round, done, rows)
		}
	} else if confirmed := tr.confirmedLSN(); confirmed >= limit {
		tr.Errorf("round %d: confirmed_flush_lsn is %s; a row that was committed before %s cannot be stored", tr.round, confirmed, limit)
	}
	tr.NATS.Start(tr)
}

func checkReady(tr *testRun) { tr.bridge.WaitReady(tr, patience) }
