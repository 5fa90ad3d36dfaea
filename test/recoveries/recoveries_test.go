// Package recoveries_test causes every pair of incidents, and recovers with nothing but `tidegate recover` and the SQL that it prints.
// It keeps its own record of every committed row and every stored message, and compares that with what the command has announced.
// `make recoveries` runs all pairs.
package recoveries_test

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	timeout = time.Minute
	// allEnv is the environment variable that enables all pairs: `make recoveries` sets it.
	allEnv = "RECOVERIES"
)

// fewPairs are the pairs that run without allEnv.
var fewPairs = []string{
	"wal-slot-lost-and-stream-deleted",
	"wal-stream-expired-and-publication-altered",
	"wal-slot-dropped-and-postgres-restored",
	"poll-stream-purged-and-postgres-failed-over",
}

func TestEveryPairOfIncidentsIsRecovered(t *testing.T) {
	seed, all := uint64(1), os.Getenv(allEnv) != ""
	if all {
		var err error
		if seed, err = strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64); err != nil {
			t.Fatalf("SEED: %v", err)
		}
	}
	chosen := pairs()
	if !all {
		if chosen = slices.DeleteFunc(chosen, func(p pair) bool { return !slices.Contains(fewPairs, p.name()) }); len(chosen) != len(fewPairs) {
			t.Fatalf("only %d of these pairs exist: %v", len(chosen), fewPairs)
		}
	}
	for _, p := range chosen {
		t.Run(p.name(), func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, p, seed)
			s.workNormally()
			s.sufferOutage()
			s.check(s.recover())
		})
	}
}

// pair is two incidents, and the kind of source that they happen to.
type pair struct {
	kind      string // source.kind
	incidents [2]incident
}

func pairs() (all []pair) {
	for _, kind := range []string{"wal", "poll"} {
		for i, a := range incidents {
			for _, b := range incidents[i+1:] {
				if kind == "wal" || !a.slotOnly() && !b.slotOnly() {
					all = append(all, pair{kind, [2]incident{a, b}})
				}
			}
		}
	}
	return all
}

func (p pair) name() string {
	return fmt.Sprintf("%s-%s-and-%s", p.kind, p.incidents[0].name, p.incidents[1].name)
}

func (p pair) has(name string) bool {
	return p.incidents[0].name == name || p.incidents[1].name == name
}

// random returns the choices of a run. They depend on the seed and the pair alone, so a pair can be repeated by itself.
func (p pair) random(seed uint64) *rand.Rand {
	name := fnv.New64a()
	name.Write([]byte(p.name()))
	return rand.New(rand.NewPCG(seed, name.Sum64()))
}

// order returns the incidents in a random order, unless one removes what the other needs.
func (p pair) order(r *rand.Rand) [2]incident {
	a, b := p.incidents[0], p.incidents[1]
	if r.IntN(2) == 0 {
		a, b = b, a
	}
	if a.removes && a.concerns == b.concerns {
		a, b = b, a
	}
	return [2]incident{a, b}
}

// variant is what the seed chooses besides the order and the details of the incidents.
type variant struct {
	mode        env.Mode
	workQueue   bool
	mapped      bool // the outbox has serial ids, and its own names for columns
	undated     bool // the mapped outbox has no created_at, so its message ids can recur
	quietOutbox bool
	table       bool
	rowsDeleted bool // outboxes[].rows: deleted
	deletes     bool // rows are deleted during the outage
	backdates   bool // rows of the outage are dated three days back
	parkIn      int  // the phase in which a row is written that cannot be published; 0: none
	leastRights bool
	killAt      int // the line, from its first step on, at which the first recovery is killed; 0: none
}

func (p pair) variant(r *rand.Rand) variant {
	oneIn := func(n int) bool { return r.IntN(n) == 0 }
	v := variant{workQueue: oneIn(5), mapped: oneIn(3), quietOutbox: oneIn(2), deletes: oneIn(3), leastRights: !oneIn(3)}
	v.undated = v.mapped && oneIn(3)
	v.backdates = !v.undated && oneIn(2)
	if p.kind == "wal" {
		v.table, v.rowsDeleted = oneIn(3), oneIn(6)
	} else if v.mode = env.Mark; oneIn(3) {
		v.mode = env.Delete
	}
	if p.has(parkedDeleted) {
		v.parkIn = beforeBackup + r.IntN(2)
	} else if oneIn(2) {
		v.parkIn = beforeBackup + r.IntN(3)
	}
	if oneIn(3) {
		v.killAt = 1 + r.IntN(8)
	}
	return v
}
