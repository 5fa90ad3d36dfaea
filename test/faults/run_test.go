package faults_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// testRun is the run of one fault.
type testRun struct {
	testing.TB
	*env.System
	settings

	bridge  *testkit.Process // the active one; it must shut down cleanly at the end
	standby *testkit.Process // nil: there is none
	writer  *load.Writer
	random  *rand.Rand
	round   int // from 1
	rounds  int

	replicas int // of the stream, if the test creates it; 0: 1

	// reassigned counts the parked rows that have got their aggregate from a corrected configuration. A poller marks only those as late.
	reassigned int

	// afterAccept is the next step that tidegate accept has last printed.
	afterAccept string

	recovery time.Duration // the longest
	faultEnd time.Time     // end of a fault that has not recovered yet; zero: now
}

// result is the result of a fault.
type result struct {
	rounds   int
	report   *audit.Report
	recovery time.Duration
	peak     int64
}

// defaultRate is the number of transactions per second.
const defaultRate = 150

// run runs the rounds of one fault, and compares rows with messages.
func run(t *testing.T, f settings, x fault, mode env.Mode, rounds int) result {
	t.Helper()
	tr := &testRun{TB: t, settings: f, random: f.random(x.name), rounds: rounds}
	options := env.Options{Mode: mode}
	after := func(*testRun) {}
	if x.setUp != nil {
		if then := x.setUp(t, &options); then != nil {
			after = then
		}
	}
	if x.program != nil {
		options.Program = x.program(t)
	} else if x.plain {
		options.Program = testkit.PlainBinary(t)
	}
	tr.System = env.New(t, options)
	tr.Config += signalSettings
	after(tr)
	if tr.bridge == nil {
		tr.bridge = tr.Start(t)
	}
	rate := x.rate
	if rate == 0 {
		rate = defaultRate
	}
	tr.writer = load.Write(t, tr.URL, rate, tr.random.Uint64())
	for tr.round = 1; tr.round <= rounds; tr.round++ {
		tr.AwaitStored(t, 50)
		tr.wait(time.Duration(tr.random.Int64N(int64(time.Second))))
		x.inject(tr)
		tr.awaitRecovery()
	}
	tr.finish(x)
	counted := tr.evaluate(x)
	if x.afterwards != nil {
		x.afterwards(tr)
	}
	return counted
}

// wait lets the load continue for a while. All other waits end on a condition.
func (tr *testRun) wait(d time.Duration) {
	select {
	case <-time.After(d):
	case <-tr.Context().Done():
	}
}

// waitOutage waits for an outage: the shortest one of this form, plus up to a second. If that stops publishing, it lasts until every
// instance says so.
func (tr *testRun) waitOutage() {
	tr.Helper()
	tr.wait(tr.outage + time.Duration(tr.random.Int64N(int64(time.Second))))
	tr.awaitAlarm(patience)
}

// awaitRecovery waits for the first new message after the fault's end, which is now unless tr.faultEnd is set.
func (tr *testRun) awaitRecovery() {
	tr.Helper()
	end := tr.faultEnd
	if tr.faultEnd = (time.Time{}); end.IsZero() {
		end = time.Now()
	}
	tr.AwaitStored(tr, 1)
	tr.recovery = max(tr.recovery, time.Since(end))
}

// awaitTotal waits until n messages are stored in all. It may take any time while messages keep coming.
func (tr *testRun) awaitTotal(n uint64) {
	tr.Helper()
	testkit.Drain(tr, patience, func() int {
		stored, _ := tr.Stored()
		return int(n) - int(stored)
	}, "%d messages are stored", n)
}

// finish ends the writer, waits until all rows are stored, and shuts the bridge down.
func (tr *testRun) finish(x fault) {
	tr.Helper()
	tr.writer.End()
	tr.awaitTotal(uint64(tr.Rows(tr)))
	testkit.Drained(30*time.Second, func() int { return tr.compare(x).Missing }) // evaluate reports what is missing
	if tr.Mode.Polls() {                                                         // a row that is stored, and still unpublished in its table, could be stored again
		tr.AwaitConfirmed(tr, patience)
	}
	tr.awaitAllClear()
	if x.check != nil {
		x.check(tr)
	}
	if tr.standby != nil {
		env.Stop(tr, tr.standby)
	}
	env.Stop(tr, tr.bridge)
}

func (tr *testRun) compare(x fault) *audit.Report {
	tr.Helper()
	if x.compare != nil {
		return x.compare(tr)
	}
	return tr.Compare(tr)
}

// evaluate compares rows with messages. Nothing may be missing, extra, duplicated or out of order.
func (tr *testRun) evaluate(x fault) result {
	tr.Helper()
	report := tr.compare(x)
	if report.Committed == 0 {
		tr.Error("nothing was committed: the test proved nothing")
	}
	late := x.parks && !tr.Mode.Polls()
	if !report.Clean() || late && report.Late == 0 || !late && !x.republishes && report.Late != tr.reassigned {
		tr.Errorf("SEED=%d: stream and committed rows differ: %s", tr.seed, report)
	}
	peak := tr.PeakMemory()
	if (x.plain || !testkit.Race) && peak >= memoryLimit {
		tr.Errorf("a bridge had %d MiB resident", peak>>20)
	}
	return result{tr.rounds, report, tr.recovery, peak}
}
