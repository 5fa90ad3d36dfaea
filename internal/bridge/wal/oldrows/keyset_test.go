package oldrows

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestAKeySetHasItsKeysAndNoOthers(t *testing.T) {
	for _, added := range []int{0, 1, 2 * pageKeys, 2*pageKeys + 1, 5000} {
		random := rand.New(rand.NewPCG(1, uint64(added)))
		draw := func() [2]string {
			return [2]string{fmt.Sprint("t", random.IntN(2)), fmt.Sprint(random.IntN(added + 1))}
		}
		set, want := newKeySet(2*pageKeys), map[[2]string]bool{}
		for range added {
			row := draw()
			want[row] = true
			if err := set.add(row[0], row[1]); err != nil {
				t.Fatal(err)
			}
		}
		set.seal()
		if len(set.newest) > 2*pageKeys {
			t.Errorf("%d of %d keys are in memory", len(set.newest), added)
		}
		for range 10_000 {
			if row := draw(); set.has(row[0], row[1]) != want[row] || set.err != nil {
				t.Fatalf("of %d keys, %v is in the set: want %t (%v)", added, row, want[row], set.err)
			}
		}
		set.close()
	}
}

func TestOnlyARowWithoutATimeInTheSlotIsKnownByItsID(t *testing.T) {
	s := Snapshot{held: newKeySet(pageKeys)}
	for _, key := range []string{"1@100", "2"} {
		if err := s.held.add("t", key); err != nil {
			t.Fatal(err)
		}
	}
	s.held.seal()
	for key, want := range map[string]bool{"1@100": true, "1@50": false, "2": true, "2@100": true, "3@100": false} {
		if s.holds("t", key) != want {
			t.Errorf("%s: want %t", key, want)
		}
	}
}
