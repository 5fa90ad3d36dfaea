// Package faults_test breaks the built program, PostgreSQL and NATS in many ways under load, and counts events that are lost,
// invented, duplicated or out of order. `make faults` runs all of them with a slot and in both modes of polling,
// `make test-long` a short form, and `make test-all` a few.
package faults_test

import (
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) {
	testkit.ForbidFalseAlarms(selfcheck.MissingRowsWarning)
	flag.Parse()
	if !isSet("test.parallel") { // the faults mostly wait, so more of them than there are cores can run at once
		_ = flag.Set("test.parallel", "4")
	}
	testkit.Main(m)
}

func isSet(name string) (set bool) {
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

// fault is one way to break the bridge, PostgreSQL, NATS or the network.
type fault struct {
	name        string
	description string // one sentence for the reader of the log
	// short is the number of rounds in `make test-long`; 0: this fault is only part of `make faults`.
	short int
	// quick holds the modes in which `make test-all` runs the fault too.
	quick []env.Mode
	// except holds the modes to which the fault cannot apply, with the reason.
	except map[env.Mode]string
	// In the long form, manyRounds runs 3 to 20 rounds, and oneRound a single one.
	manyRounds, oneRound bool
	// variants is the number of rounds that break different things. The long form has at least so many.
	variants int

	// program builds another tidegate than the usual one; it may be nil.
	program func(testing.TB) *testkit.Program
	// setUp changes the environment of the fault; nil: a cluster, a nats-server and one bridge.
	setUp func(t *testing.T, o *env.Options) (after func(*testRun))
	// inject breaks something once and repairs it. It returns when the fault ends: the recovery is measured from there.
	inject func(*testRun)
	// check tests what else the fault promises. It runs when all rows are stored, before the bridge is stopped.
	check func(*testRun)
	// compare compares rows with messages; nil: the table with the whole stream.
	compare func(*testRun) *audit.Report
	// afterwards runs when the events are counted and the bridge is stopped, so what it repairs cannot hide a loss.
	afterwards func(*testRun)
	// parks is set if rows are parked and released, which makes them late with a slot.
	parks bool
	// republishes is set if lost rows are stored again. Those stored after later rows are late.
	republishes bool
	// plain runs the bridge without the race detector, so that its memory is measured in both forms.
	plain bool
	// alone runs the fault before all others from ROUNDS=2 on, because it needs the whole machine. The others run in parallel.
	alone bool
	// rate is the number of transactions per second; 0: 150.
	rate int
}

// all returns every fault, in the order of the report. Faults have state, so each can run once.
func all() []fault {
	var list []fault
	for _, group := range [][]fault{bridgeFaults(), postgresFaults(), switchoverFaults(), natsdFaults(), streamFaults(), identityFaults(), poisonFaults(), natsFaults(), pollFaults(), deniedFaults()} {
		list = append(list, group...)
	}
	return list
}

const (
	// patience is the time after which a wait counts as a hang. Shorter times depend on the machine's load, and are only reported.
	patience = 2 * time.Minute
	// memoryLimit is the maximum resident memory of a bridge, in bytes.
	memoryLimit = 200 << 20
)

// settings describes how long the tests run.
type settings struct {
	long   bool
	rounds int
	seed   uint64
	// outage is the shortest outage: longer than the stream's duplicate window of 2 s.
	outage time.Duration
}

// readSettings reads ROUNDS and SEED. Without ROUNDS the short form runs.
func readSettings(t *testing.T) settings {
	t.Helper()
	f := settings{seed: uint64(time.Now().UnixNano())}
	if text := os.Getenv("ROUNDS"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			t.Fatalf("ROUNDS=%q is no number of rounds", text)
		}
		f.long, f.rounds = true, n
	}
	f.outage = time.Duration(f.scale(2500, 5000)) * time.Millisecond
	if text := os.Getenv("SEED"); text != "" {
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("SEED=%q is no seed", text)
		}
		f.seed = n
	}
	return f
}

// scale returns the size of a fault: least in the short form and with ROUNDS=1, full from ROUNDS=3 on.
func (f settings) scale(least, full int) int {
	return least + (full-least)*min(max(f.rounds-1, 0), 2)/2
}

// roundsOf returns the number of rounds for a fault in a mode.
func (f settings) roundsOf(x fault, mode env.Mode) int {
	switch {
	case x.except[mode] != "", !f.long && !testkit.IsLong() && !slices.Contains(x.quick, mode):
		return 0
	case !f.long && testkit.IsLong() && mode == env.Mark+env.Mode(f.random(x.name).IntN(2)): // the seed leaves out one mode of polling
		return 0
	case !f.long:
		return x.short
	case x.oneRound:
		return 1
	case x.manyRounds:
		return max(f.rounds, x.variants, f.scale(3, 20))
	}
	return max(f.rounds, x.variants)
}

// random returns the random numbers of one fault. They depend only on the seed and the fault's name.
func (f settings) random(name string) *rand.Rand {
	h := uint64(14695981039346656037)
	for _, b := range []byte(name) {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return rand.New(rand.NewPCG(f.seed, h))
}

func TestFaultsLoseNothing(t *testing.T) {
	f := readSettings(t)
	t.Logf("SEED=%d", f.seed)
	page := newPage(f)
	t.Run("fault", func(t *testing.T) {
		part := testkit.PartOf(t)
		for _, mode := range env.Modes() {
			for _, x := range all() {
				if rounds := f.roundsOf(x, mode); rounds > 0 {
					part.Run(x.name+"/"+mode.String(), func(t *testing.T) {
						t.Log(x.description)
						page.set(x, mode, "**did not finish**")
						if x.program != nil { // beside the running faults, the compiler would get little of the machine
							x.program(t)
						}
						if !x.alone || f.rounds < 2 {
							t.Parallel()
						}
						page.write(t, x, mode, run(t, f, x, mode, rounds))
					})
				}
			}
		}
	})
	page.finish(t)
}
