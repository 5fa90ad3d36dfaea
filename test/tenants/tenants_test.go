// Package tenants_test runs the built program with a schema for each tenant. A seed draws troubles for a few outboxes, or departures, and
// restarts. The other outboxes must not wait for them, and no row may be lost. `make tenants` and `make departures` run many seeds.
package tenants_test

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// timeout ends a wait in which nothing moves. How long an outbox may wait is counted instead: see wait.
const timeout = 30 * time.Second

// shortSeeds are the seeds of the short form. Choose them again after a change of draw.
var shortSeeds = []uint64{
	9,  // a slot: a lock, a backlog and a dropped outbox
	49, // marks: two locks and a restart
	20, // deletions: a new column, a queued lock and a kill
}

// In the long form, SEED is the first seed, and SEEDS their number. PROGRAM is another program to test. POLLER is a program that
// polls beside it from the beginning, such as a release.
func TestTroubleOfOneOutboxStaysWithIt(t *testing.T) {
	part := testkit.PartOf(t)
	for _, seed := range seeds(t, shortSeeds) {
		part.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			h.prepare()
			for _, s := range h.steps {
				h.take(s)
			}
			h.cure()
			h.finish()
		})
	}
}

// seeds returns the seeds of the form that is asked for.
func seeds(t *testing.T, short []uint64) (long []uint64) {
	if !testkit.IsLong() {
		return short
	}
	for n := range setting(t, "SEEDS", "12") {
		long = append(long, setting(t, "SEED", "1")+n)
	}
	return long
}

func setting(t *testing.T, name, otherwise string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), otherwise), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}
