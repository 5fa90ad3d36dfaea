// Package corrections_test runs the built program beside an operator who corrects, scrubs or deletes parked rows, or leaves them alone. A
// seed draws the rows, the retries and the kills. `make corrections` runs many seeds.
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
