package tablecopy

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
)

// batchAt returns a batch whose window has given its chunk up.
func batchAt(at decoder.LSN) *batch {
	return &batch{job: &job{Copier: &Copier{}}, at: at, endTurn: func() {}, taken: make(chan bool, 1), done: make(chan struct{})}
}

func TestEachChunkWaitsForItsOwnLSN(t *testing.T) {
	all := []*batch{batchAt(3), batchAt(1), batchAt(2), batchAt(1)}
	c := &Copier{batches: slices.Clone(all)}
	for lsn := range decoder.LSN(5) {
		if pending := c.Reached(lsn, make([]inflight.Item, 1)); len(pending) != 1 {
			t.Fatalf("%d items are pending, want the earlier one", len(pending))
		}
		for _, b := range all {
			if b.isDone() != (lsn >= b.at) {
				t.Fatalf("at %s, the chunk for %s is done: %t", lsn, b.at, b.isDone())
			}
		}
	}
	if <-all[0].taken {
		t.Error("a chunk that was given up counts as sent")
	}
}

func TestAChunkIsInDoubtUntilItAndAllEarlierOnesAreStored(t *testing.T) {
	first, second := batchAt(1), batchAt(2)
	first.open, second.open = 2, 1
	j := &job{inFlight: []*batch{first, second}}
	for i, b := range []*batch{second, first, first} {
		if n := j.unstored(); n != 2 {
			t.Fatalf("after %d rows, %d chunks are in doubt", i, n)
		}
		b.Finished(&inflight.Row{Postponed: b == second})
	}
	if j.unstored() != 0 || first.postponed || !second.postponed {
		t.Errorf("got %+v and %+v", first, second)
	}
}
