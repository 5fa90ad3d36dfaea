//go:build mutants

package mutants_test

import (
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// complaint matches the lines with which a test fails.
var complaint = regexp.MustCompile(`(?m)^\s*(\w+_test\.go:\d+: .*|panic: .*)$`)

func TestEveryBugIsCaught(t *testing.T) {
	b := buildWithBugs(t)
	// A control runs a test without a bug, once.
	controls := map[test]func() (bool, string){}
	part := testkit.PartOf(t)
	for _, planted := range readTable(t) {
		c := planted.caughtBy
		if controls[c] == nil {
			controls[c] = sync.OnceValues(func() (bool, string) { return b.run(c, "") })
		}
		part.Run(planted.name, func(t *testing.T) {
			t.Parallel()
			b.compile(t, c.pkg)
			if passed, output := controls[c](); !passed {
				t.Fatalf("%s fails without a bug, so it shows nothing:\n%s", c.name, output)
			}
			passed, output := b.run(c, planted.name)
			if passed {
				t.Fatalf("the bug survives %s of %s", c.name, c.pkg)
			}
			t.Logf("%s: %.200s", c.name, strings.TrimSpace(complaint.FindString(output)))
		})
	}
}

// The random histories are the oracle of the simulation. The long form must find these bugs without the help of a scripted test.
func TestTheSimulationNeedsEveryRule(t *testing.T) {
	b := buildWithBugs(t)
	histories := test{"internal/bridge/wal/sim", "TestRandomHistoriesKeepThePromise"}
	b.compile(t, histories.pkg)
	for bugName, report := range map[string]string{
		"stored rows are not skipped after a restart":           "stored twice",
		"a row does not wait behind a parked one":               "out of order",
		"confirm ignores the checkpoint":                        "but the checkpoint ends at",
		"messages in flight are not looked for after an outage": "stored twice",
		"the tracker passes a row in flight":                    "neither stored nor parked",
	} {
		t.Run(bugName, func(t *testing.T) {
			t.Parallel()
			if passed, output := b.run(histories, bugName, "-histories=100"); passed || !strings.Contains(output, report) {
				t.Errorf("the simulation does not report %q:\n%.3000s", report, output)
			}
		})
	}
}
