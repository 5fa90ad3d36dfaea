package repair_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var (
	outages     = flag.Int("outages", 24, "how many outages the long form of TestBothWaysStoreTheSame draws")
	firstOutage = flag.Int("seed", 0, "the seed of the first outage")
)

// outage is a history that ends without a slot.
type outage struct {
	command, incident string
	// expired says whose messages the stream has removed: those of "none", "old" or "all" rows.
	expired string
	// oddity is a row that a shortcut could get wrong, or "".
	oddity string

	partitioned, parked, openTransaction bool
	// killed means that the command is killed between its two comparisons. All messages expire before it runs again.
	killed bool
}

func drawOutage(seed int) outage {
	dice := rand.New(rand.NewPCG(uint64(seed), 0))
	oneOf := func(choices ...string) string { return choices[dice.IntN(len(choices))] }
	o := outage{
		command:  []string{"recover --yes", "run", "replay", "replay --follow"}[seed%4],
		oddity:   []string{"updated", "renumbered", "", "backdated", "redated", "low", "rewritten"}[seed%7],
		killed:   seed%3 == 1,
		incident: oneOf("dropped", "lost", "failover"),
		expired:  oneOf("none", "old"),

		partitioned: dice.IntN(2) == 0, parked: dice.IntN(2) == 0, openTransaction: dice.IntN(2) == 0,
	}
	if o.command == "run" { // slot.on_lost does not replace a missing slot
		o.incident = "lost"
	}

	// An expired row that a gap may concern is doubtful, and both ways repeat it. These histories have none.
	switch {
	case seed%12 == 8:
		o.incident, o.expired = "restore", "none"
	case o.oddity == "rewritten":
		o.expired = "none"
	case seed%14 == 9 || seed%14 == 3:
		o.expired, o.openTransaction = "all", false
	}
	return o
}

// hasProof reports whether the gap has to be published first.
func (o outage) hasProof() bool {
	return o.incident != "restore" && o.expired != "all" && o.oddity != "backdated" && o.oddity != "low"
}

// Each history happens twice. Once the bridge does not verify its work, so that the replay has no proof and compares everything first.
func TestBothWaysStoreTheSame(t *testing.T) {
	t.Parallel()
	var kills atomic.Int32
	t.Cleanup(func() { t.Logf("%d commands were killed between their comparisons", kills.Load()) })
	for seed := *firstOutage; seed < *firstOutage+testkit.Repeats(2, *outages); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			o := drawOutage(seed)
			t.Logf("%+v", o)
			short, long := liveThrough(t, o, "1s"), liveThrough(t, o, "0s")
			if short.wasKilled {
				kills.Add(1)
			}
			if short.gapFirst != o.hasProof() || long.gapFirst {
				t.Errorf("the gap came first: %t with verification, and %t without", short.gapFirst, long.gapFirst)
			}
			if short.code != long.code || !reflect.DeepEqual(short.stored, long.stored) {
				t.Errorf("with verification: exit code %d, and %v\nwithout: exit code %d, and %v", short.code, short.stored, long.code, long.stored)
			}
		})
	}
}

func liveThrough(t *testing.T, o outage, verifyInterval string) *installation {
	s := newInstallation(t, o, verifyInterval)
	s.work()
	s.sufferOutage()
	s.comeBack()

	s.readStream()
	var stored []string
	for _, events := range s.stored {
		stored = append(stored, events...)
	}
	slices.Sort(stored)
	if want := slices.Sorted(slices.Values(s.written)); !slices.Equal(stored, want) {
		t.Errorf("with slot.verify_interval %s, the stream has stored\n%s, want\n%s", verifyInterval, strings.Join(stored, " "), strings.Join(want, " "))
	}
	return s
}
