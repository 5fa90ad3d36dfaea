// Package recoveries_test causes every pair of incidents beside supervised bridges and a writing application, and recovers with nothing
// but `tidegate recover` and the steps that it prints. It keeps its own record of every committed row and every stored message, and
// compares that with what the command has announced. `make recoveries` runs all histories.
//
// For each source kind, the histories are every pair of incidents, a wiped NATS, a healthy and busy source, and the pasts of past_test.go,
// which leave old rows without a message. A failover promotes a real standby. The seed chooses the outboxes, the stream, the order of the
// incidents, one or two replicas, and the moment at which recover is killed. It also chooses whether an incident meets running, frozen,
// killed or stopped bridges. A history fails in these cases:
//
//   - A row is missing that no plan has announced, or a skipped row is published.
//   - More rows are repeated than the plan has counted before --yes. oracle_test.go has the repeats that need no count.
//   - An event follows a later one of its aggregate, and is not marked as late.
//   - `recover --yes` ends with 0, but verify finds a row missing, or a gap is open.
//   - recover reports an incident for a healthy source, or publishes one of its rows again.
//
// # Drawn pasts
//
// With ONLY=past-, old rows get their messages in an unusual way, such as an interrupted initial copy, before an incident destroys those
// messages. A seed also draws the table, backdated rows, --dismiss and the incident. It fails in these cases:
//
//   - More rows have lost their message than the command has counted, with a way to publish them.
//   - A row of the last day is not restored.
//   - A row still has no message after the printed commands have run, or the stream holds a message twice.
//
// # Other runs
//
// ONLY=stopped-pollers restores NATS with its buckets while all pollers are down. A bridge must report a gap, and each row must be stored
// once after `recover --yes`. absent_test.go starts a source again with or without its slot, stream and buckets, and under the same name or
// another.
package recoveries_test

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	timeout = time.Minute
	// allEnv is the environment variable that enables all histories: `make recoveries` sets it.
	allEnv = "RECOVERIES"
)

// few are the histories that run without allEnv.
var few = []string{
	"wal-slot-lost-and-stream-deleted",
	"poll-nats-wiped-in-own-table",
}

func TestEveryHistoryIsRecovered(t *testing.T) {
	seed, all := uint64(1), os.Getenv(allEnv) != ""
	if all {
		seed = setting(t, "SEED", 1)
	}
	chosen := histories()
	if !all {
		if chosen = slices.DeleteFunc(chosen, func(h history) bool { return !slices.Contains(few, h.name) }); len(chosen) != len(few) {
			t.Fatalf("only %d of these histories exist: %v", len(chosen), few)
		}
	}
	part := testkit.PartOf(t)
	for _, h := range chosen {
		part.Run(h.name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, h, seed)
			defer s.close()
			s.workNormally()
			if len(h.incidents) == 0 {
				s.check(s.recoverFromNothing())
				return
			}
			s.sufferOutage()
			var logged []announcement
			if s.replays {
				logged = s.awaitReplay()
			}
			r := s.recover()
			r.addLosses(&plan{Lost: logged})
			s.check(r)
		})
	}
}

// history is up to two incidents, and the kind of source that they happen to.
type history struct {
	name      string
	kind      string // source.kind
	incidents []incident
	fix       func(*variant) // overrides choices of the seed; may be nil
}

func histories() (all []history) {
	all = append(all, cutOffStandby)
	for _, kind := range []string{"wal", "poll"} {
		for i, a := range incidents {
			for _, b := range incidents[i+1:] {
				if pair := []incident{a, b}; kind == "wal" || !a.slotOnly() && !b.slotOnly() {
					all = append(all, history{name: kind + "-" + names(pair, "-and-"), kind: kind, incidents: pair})
				}
			}
		}
		all = append(all,
			history{kind + "-nats-wiped-in-own-table", kind, []incident{wipe}, wipedTable(false)},
			history{kind + "-nats-wiped-in-foreign-table", kind, []incident{wipe}, wipedTable(true)},
			history{kind + "-healthy-with-all-messages", kind, nil, healthy(false)},
			history{kind + "-healthy-with-expired-messages", kind, nil, healthy(true)})
	}
	return append(all, historiesWithPast()...)
}

// wipedTable makes sure that the published rows are kept, and that a bridge meets the empty NATS.
func wipedTable(foreign bool) func(*variant) {
	return func(v *variant) {
		v.mapped, v.undated, v.rowsDeleted, v.supervised = foreign, foreign && v.undated, false, true
		v.quietOutbox = foreign && v.quietOutbox // migrate has not created it
		v.keepMarks()
	}
}

func healthy(expired bool) func(*variant) {
	return func(v *variant) {
		v.pace, v.expired = busyPace, expired
		if expired { // there must be rows that could be published again
			v.workQueue, v.rowsDeleted = false, false
			v.keepMarks()
		}
	}
}

func names(of []incident, separator string) string {
	all := make([]string, len(of))
	for n, i := range of {
		all[n] = i.name
	}
	return strings.Join(all, separator)
}

func (h history) has(name string) bool {
	return slices.ContainsFunc(h.incidents, func(i incident) bool { return i.name == name })
}

// sparesData reports whether the history is a pair of incidents that leave all messages, records and rows as they are. After any other,
// old rows may belong to the gap.
func (h history) sparesData() bool {
	return len(h.incidents) == 2 && !slices.ContainsFunc(h.incidents, func(i incident) bool {
		return i.concerns != slot && i.concerns != publication && i.name != postgresFailedOver
	})
}

// random returns the choices of a run. They depend on the seed and the name alone, so a history can be repeated by itself.
func (h history) random(seed uint64) *rand.Rand {
	name := fnv.New64a()
	name.Write([]byte(h.name))
	return rand.New(rand.NewPCG(seed, name.Sum64()))
}

// order returns the incidents in a random order, unless one removes what the other needs.
func (h history) order(r *rand.Rand) []incident {
	order := slices.Clone(h.incidents)
	if r.IntN(2) == 0 {
		slices.Reverse(order)
	}
	if len(order) == 2 && order[0].precludes(order[1]) {
		slices.Reverse(order)
	}
	return order
}

// variant is what the seed chooses besides the order and the details of the incidents.
type variant struct {
	past
	way

	mode        env.Mode
	replicas    int
	supervised  bool          // otherwise the bridges are down from before the first incident until after the recovery
	pace        time.Duration // of the application
	expired     bool          // the first messages of a healthy source expire
	workQueue   bool
	mapped      bool // the outbox has serial ids, and its own names for columns
	undated     bool // the mapped outbox has no created_at, so its message ids can recur
	quietOutbox bool
	staysQuiet  bool // the quiet outbox has only the rows of its past
	table       bool
	rowsDeleted bool // outboxes[].rows: deleted
	deletes     bool // rows are deleted during the outage
	backdates   bool // rows of the outage are dated three days back
	parkIn      int  // the phase in which a row is written that cannot be published; 0: none
	leastRights bool
	killAt      int // the line, from its first step on, at which the first recovery is killed; 0: none
}

func (v *variant) keepMarks() {
	if v.mode.Polls() {
		v.mode = env.Mark
	}
}

func (h history) variant(r *rand.Rand) variant {
	oneIn := func(n int) bool { return r.IntN(n) == 0 }
	v := variant{workQueue: oneIn(5), mapped: oneIn(3), quietOutbox: oneIn(2), deletes: oneIn(3), leastRights: !oneIn(3)}
	v.undated = v.mapped && oneIn(3)
	v.backdates = !v.undated && oneIn(2)
	if h.kind == "wal" {
		v.table, v.rowsDeleted = oneIn(3), oneIn(6)
	} else if v.mode = env.Mark; oneIn(3) {
		v.mode = env.Delete
	}
	if h.has(parkedDeleted) {
		v.parkIn = beforeBackup + r.IntN(2)
	} else if oneIn(2) {
		v.parkIn = beforeBackup + r.IntN(3)
	}
	if oneIn(3) {
		v.killAt = 1 + r.IntN(8)
	}
	v.replicas, v.supervised, v.pace = 1+r.IntN(2), !oneIn(6), usualPace
	if h.sparesData() && !v.workQueue && !v.rowsDeleted {
		v.past = past{skipped: oneIn(2), accepted: oneIn(2), overtaken: oneIn(2)}
		v.staysQuiet = oneIn(2)
	}
	if h.fix != nil {
		h.fix(&v)
	}
	return v
}
