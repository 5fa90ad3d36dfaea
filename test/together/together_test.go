// Package together_test lets two or three processes of the built program meet at one source. A seed draws them, the state of the source, and
// the request at which a proxy holds one of them while the others run. `make together` runs many seeds.
//
// The actors are run, `recover --yes`, replay, `accept --yes`, `verify --repair`, `remove --yes` and maintain. They meet at a first start,
// a lost or dropped slot, or a purged stream. The seed also draws the source kind, whether rows are kept, marked or deleted, slot.snapshot
// and slot.on_lost. The proxy holds a request before the server has it, or before its answer arrives, and the whole process may be frozen
// too. When the others have run, the held actor goes on or is killed. A history fails in these cases:
//
//   - A row is stored twice, out of order, or although it was left out at the first start. Only after a purge may a command restore skipped
//     rows.
//   - A row is missing, unless the list below allows it.
//   - A command does not end, the source does not publish, or a gap stays open.
//   - A process fails for a reason that is not true, or advises to rename the source. statements_test.go lists the reasons.
//   - A command that publishes missing rows ends with 0, but a row of the incident is still missing.
//
// A row may be missing in these cases:
//
//   - No usable slot existed at its commit, and it was deleted, or the first start skips such rows.
//   - Its message was purged, and it was deleted, or accept has run.
//   - It was deleted during a first start or a replay, and that process was killed or has timed out. The first start of an outbox with
//     `rows: deleted` may lose no such row.
//
// Once remove has acted, rows are not compared, because a new first start may repeat or skip them. A second remove must then leave neither
// slot nor checkpoint.
//
// A second draw never lets the held request of a start go, while the process lives and its other connections work. A healthy replica comes
// second, and the source must publish within endlessTimeout.
package together_test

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

const (
	timeout = 30 * time.Second
	// endlessTimeout is how long a request without an answer may keep a source from publishing.
	endlessTimeout = 90 * time.Second
)

// shortSeeds are the seeds of the short form. Choose them again after a change of draw.
var shortSeeds = []uint64{
	26, // two recoveries of a polled source
	96, // a replay after a failed repair
	57, // a replica starts beside a replay that has created the slot
	10, // a second replica starts during the first start, and a job deletes rows
}

// In the long form, SEED is the first seed, and SEEDS their number. PROGRAM is another program to test.
func TestSeveralProcessesCostNoMoreThanOne(t *testing.T) {
	testkit.Heavy(t)
	runSeeds(t, shortSeeds, draw)
}

// endlessSeeds are the seeds of the short form.
var endlessSeeds = []uint64{
	6, // a first start waits for a statement while it has the start lock
	8, // a restart does so
}

func TestARequestWithoutAnswerStopsNoReplica(t *testing.T) {
	testkit.RealClock(t, "the silence after which a process gives a request up")
	runSeeds(t, endlessSeeds, drawEndless)
}

func runSeeds(t *testing.T, seeds []uint64, planOf func(seed uint64) plan) {
	if testkit.IsLong() {
		seeds = nil
		for n := range setting(t, "SEEDS", "20") {
			seeds = append(seeds, setting(t, "SEED", "1")+n)
		}
	}
	part := testkit.PartOf(t)
	for _, seed := range seeds {
		part.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed, planOf(seed))
			h.prepare()
			h.interleave()
			h.finish()
		})
	}
}

func setting(t *testing.T, name, otherwise string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), otherwise), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}
