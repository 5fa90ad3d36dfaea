package faults_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// bridgeFaults are faults of the bridge itself.
func bridgeFaults() []fault {
	return []fault{
		{
			name: "kill -9 bridge", description: "the bridge is killed, and started again after the outage",
			quick: []env.Mode{env.Slot}, short: 2, manyRounds: true, inject: killBridge,
		},
		{
			name: "kill -9 bridge without an outage", description: "the bridge is killed under three times the load, and started again at once",
			rate: 3 * defaultRate, inject: func(tr *testRun) {
				tr.bridge.Kill(tr)
				tr.bridge = tr.Launch(tr)
			},
		},
		{
			name: "bridge stopped and started", description: "the bridge is stopped by SIGTERM, and started after the outage; a slot sends at most 50 rows again",
			short: 1, inject: stopBridge, check: checkFewResent,
		},
		{
			name: "kill -9 in a huge transaction", description: "one transaction has 50,000 to a million rows; the bridge is stopped when half of them are stored, and killed at nine tenths",
			short: 1, plain: true, alone: true, inject: killInHugeTransaction,
		},
		{
			name: "two bridges, the active one killed", description: "the second bridge takes over when the first is killed",
			inject: killActive,
		},
		{
			name: "active bridge frozen and woken", description: "a bridge is paused by SIGSTOP until it has lost its slot or its locks, and a second one has taken over",
			quick: []env.Mode{env.Slot}, short: 1, rate: 4 * defaultRate, setUp: withShortWalsenderTimeout, inject: freezeActive, check: checkFormerStandsBy,
		},
		{
			name: "clock one hour off", description: "the bridge's clock is one hour fast, then one hour slow, and so on; it is killed in between",
			variants: 2, program: testkit.ClockBinary, setUp: wrongClock, inject: killAndShiftClock,
		},
	}
}

func killBridge(tr *testRun) {
	tr.bridge.Kill(tr)
	tr.waitOutage()
	tr.bridge = tr.Launch(tr)
}

func stopBridge(tr *testRun) {
	checkFewResent(tr)
	env.Stop(tr, tr.bridge)
	tr.waitOutage()
	tr.startAsAdvised(tr.awaitAdvice("start the bridge"))
}

// maxResent is how many rows PostgreSQL may send again after a clean stop: those after the last check of publication and tables,
// if the check before the final confirm did not succeed within its second. The stream already has these rows.
const maxResent = 50

// checkFewResent checks a bridge that was started after a clean stop.
func checkFewResent(tr *testRun) {
	if n := tr.bridge.Metric(tr, "tidegate_skipped_stored_total"); n > maxResent && !tr.Mode.Polls() {
		tr.Errorf("round %d: after a clean stop PostgreSQL sent %v rows again", tr.round, n)
	}
}

const hugeTransaction = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
	SELECT 'order', 'huge' || i % 10000, 'imported', jsonb_build_object('n', i, 'text', repeat('x', 200)) FROM generate_series(1, $1) i`

func killInHugeTransaction(tr *testRun) {
	rows := tr.scale(50_000, 1_000_000)
	before, _ := tr.Stored()
	testkit.Exec(tr, tr.URL, hugeTransaction, rows)
	until := func(tenths int) { tr.awaitTotal(before + uint64(rows/10*tenths)) }
	until(5)
	env.Stop(tr, tr.bridge)
	tr.waitOutage()
	tr.bridge = tr.Launch(tr)
	until(9)
	killBridge(tr)
}

// startStandby starts a second bridge if there is none, and checks that it stands by. With polling, it publishes too.
func (tr *testRun) startStandby() {
	tr.Helper()
	if tr.standby != nil {
		return
	}
	tr.standby = tr.Launch(tr)
	tr.standby.WaitReady(tr, patience)
	if _, text := tr.standby.Get(tr, "/readyz"); !tr.Mode.Polls() && !strings.Contains(text, `"role":"standby"`) {
		tr.Fatalf("the second bridge is no standby: %s", text)
	}
}

func killActive(tr *testRun) {
	tr.startStandby()
	tr.bridge.Kill(tr)
	tr.bridge, tr.standby = tr.standby, nil
}

// withShortWalsenderTimeout makes PostgreSQL disconnect a bridge that is silent for 3 s.
func withShortWalsenderTimeout(_ *testing.T, o *env.Options) func(*testRun) {
	o.Postgres = append(o.Postgres, testkit.Conf("wal_sender_timeout", "3s"))
	return nil
}

func freezeActive(tr *testRun) {
	tr.startStandby()
	frozen := tr.bridge
	if tr.Mode.Polls() {
		frozen.Signal(tr, syscall.SIGSTOP)
		tr.waitOutage()
		tr.terminateSessions() // PostgreSQL itself would end the transactions after a minute
	} else {
		old := tr.walsender()
		frozen.Signal(tr, syscall.SIGSTOP)
		testkit.Eventually(tr, patience, func() bool { return tr.walsender() != old }, "PostgreSQL drops the connection of the frozen bridge")
	}
	tr.faultEnd = time.Now()
	tr.AwaitActive(tr, tr.standby)
	tr.awaitRecovery()
	tr.wait(time.Duration(tr.random.Int64N(int64(time.Second))))
	tr.waitOutage() // until the duplicate window no longer contains the frozen bridge's messages
	frozen.Signal(tr, syscall.SIGCONT)
	tr.bridge, tr.standby = tr.standby, frozen
}

// walsender returns the process id of the walsender that holds the slot, or 0.
func (tr *testRun) walsender() int {
	tr.Helper()
	return testkit.Value[int](tr, tr.URL, "SELECT COALESCE(active_pid, 0) FROM pg_replication_slots WHERE slot_name = 'tidegate'")
}

// checkFormerStandsBy waits until the bridge that lost the slot stands by: it runs, but does not publish. With polling, it is ready.
func checkFormerStandsBy(tr *testRun) {
	if tr.Mode.Polls() {
		tr.standby.WaitReady(tr, patience)
		return
	}
	testkit.Eventually(tr, patience, func() bool {
		_, text := tr.standby.Get(tr, "/readyz")
		return strings.Contains(text, `"role":"standby"`)
	}, "the bridge that has lost the slot stands by")
}

func wrongClock(*testing.T, *env.Options) func(*testRun) {
	return func(tr *testRun) { tr.Env = map[string]string{testkit.ClockOffset: "3600"} }
}

func killAndShiftClock(tr *testRun) {
	offset := "3600"
	if tr.round%2 == 1 {
		offset = "-3600"
	}
	tr.Env = map[string]string{testkit.ClockOffset: offset}
	killBridge(tr)
}
