package faults_test

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// signalSettings shorten the grace. They also disregard the age of the backlog, which would report any fault in the end.
const signalSettings = "http: {ready_grace: 1s}\nmonitor: {warn: {age: 1h}, critical: {age: 2h}}\n"

// instances returns the bridges that run.
func (tr *testRun) instances() []*testkit.Process {
	return slices.DeleteFunc([]*testkit.Process{tr.bridge, tr.standby}, func(p *testkit.Process) bool { return p == nil || !p.Running() })
}

// status returns what tidegate status prints when it asks an instance.
func (tr *testRun) status(p *testkit.Process) string {
	tr.Helper()
	call := testkit.Call{Args: []string{"status", "--bridge", strings.TrimPrefix(p.URL(""), "http://")}, Config: tr.Config, Env: tr.Env}
	_, out := tr.Program.Run(tr, patience, call)
	return out
}

// signals returns whether an instance is ready and, if so, the level that tidegate status gives when it asks that instance.
func (tr *testRun) signals(p *testkit.Process) (ready bool, level string) {
	tr.Helper()
	if !p.IsReady() {
		return false, ""
	}
	out := tr.status(p)
	found := regexp.MustCompile(`(?m)^level +(\w+)`).FindStringSubmatch(out)
	if found == nil {
		tr.Fatalf("tidegate status prints no level: %s", out)
	}
	return true, found[1]
}

// awaitAlarm waits until a message is stored, or until no instance has looked healthy several times in a row.
func (tr *testRun) awaitAlarm(timeout time.Duration) {
	tr.Helper()
	const inARow = 3
	var (
		alarms int
		before *uint64
	)
	testkit.Eventually(tr, timeout, func() bool {
		alarms++
		for _, p := range tr.instances() {
			if ready, level := tr.signals(p); ready && level == "OK" {
				alarms = 0
			}
		}
		if alarms > 0 {
			return alarms == inARow
		}
		stored, known := tr.Stored()
		if known && before == nil {
			before = &stored
		}
		return known && stored > *before
	}, "messages are stored, or every instance says that they are not")
}

// awaitAllClear waits until every instance is ready, and nothing is critical. A warning may stay, such as that of a gap.
func (tr *testRun) awaitAllClear() {
	tr.Helper()
	for _, p := range tr.instances() {
		testkit.Eventually(tr, patience, func() bool {
			_, level := tr.signals(p)
			return level == "OK" || level == "WARN"
		}, "the signals recover")
	}
}
