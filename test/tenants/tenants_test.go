// Package tenants_test runs the built program with a schema for each tenant. A seed draws troubles for a few outboxes, or departures, and
// restarts. The other outboxes must not wait for them, and no row may be lost. `make tenants` and `make departures` run many seeds.
//
// # Troubles
//
// A seed draws the source kind, and outboxes that are locked, given a column, rewritten, or behind a backlog. It may add one mistake: an
// outbox is dropped, loses a mapped column, or loses its grants. It also draws clean and killed restarts, and perhaps a second instance.
// After each step, the application writes a row to every other outbox. A history fails in these cases:
//
//   - A row is missing, stored twice or out of order.
//   - The rows of the other outboxes, or a start, wait too long. wait_test.go counts a wait in requests, lock timeouts and messages.
//   - With polling, status does not name an outbox that is locked, or stopped by the mistake.
//   - The bridge exits.
//
// The program that POLLER names may stall or exit, but its messages are audited too.
//
// # Departures
//
// Each seed runs with both source kinds, and FLAGS='-run Departure/slot' selects one. For each departure, a seed draws its moment, what is
// dropped first, and the rows that all tenants commit just before. It may add a parked row, and a rename of a remaining tenant's outbox or
// feature table. A history fails in these cases:
//
//   - A row of a remaining tenant is missing, stored twice or out of order. With a slot, that includes the rows of those that have left. A
//     poller may lose only the last rows of their aggregates.
//   - An event of a remaining tenant lacks its geometry.
//   - The bridge logs an error of a tenant to which nothing has happened, or does not name one that has left.
//   - The bridge still needs attention when the entries of all that have left are removed.
//   - The bridge exits. The exception is a renamed outbox with a slot, for which it must exit with code 7 and name the table.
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
