// Package corrections_test runs the built program beside an operator who corrects, scrubs or deletes parked rows, or leaves them alone. A
// seed draws the rows, the retries and the kills. `make corrections` runs many seeds.
//
// Some rows are too large or have a reserved header, and some are older than the first start. A retry names one row or all. A kill comes
// before the retry, or just before or after NATS gets a message or an entry of the bucket. While the bridge is down, the row may be edited
// again, and the duplicate window may pass. A history fails in these cases:
//
//   - A corrected row is not stored after one retry, or any row is stored twice or with other values. With a slot, rows that only wait must
//     keep their inserted values.
//   - An event follows a later one of its aggregate. Only a row that has got another aggregate may, if it is marked as a repair.
//   - A row that was not corrected is stored, or no longer parked.
//   - The bridge calls a row missing.
//   - verify or status fails in the end, after the remaining rows are discarded.
package corrections_test

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) {
	testkit.ForbidFalseAlarms(selfcheck.MissingRowsWarning)
	testkit.Main(m)
}

// shortSeeds are the seeds of the short form. Choose them again after a change of draw.
var shortSeeds = []uint64{1, 2}

// Each seed runs with a slot and with polling. In the long form, SEED is the first seed, and SEEDS their number. PROGRAM is another program
// to test.
func TestAParkedRowIsStoredAsCorrectedOrStaysParked(t *testing.T) {
	part := testkit.PartOf(t)
	for _, seed := range seeds(t) {
		polling := []env.Mode{env.Mark, env.Delete}[seed%2]
		for kind, mode := range []env.Mode{env.Slot, polling} {
			part.Run(fmt.Sprintf("%s-seed-%d", []string{"slot", "poll"}[kind], seed), func(t *testing.T) {
				t.Parallel()
				h := newHistory(t, mode, draw(seed))
				h.begin()
				for _, r := range h.faulty() {
					h.handle(r)
				}
				h.audit()

				h.discardTheRest()
				h.audit()
				h.verify()
			})
		}
	}
}

func seeds(t *testing.T) (long []uint64) {
	if !testkit.IsLong() {
		return shortSeeds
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
