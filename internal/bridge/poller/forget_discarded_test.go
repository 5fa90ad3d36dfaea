package poller

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

func TestADiscardedRowIsForgottenOnlyAfterItIsSafelyMarked(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	other, p := s.open(bySequence), s.open(bySequence)
	outbox := p.tables[0]
	s.insert("a", 1)
	s.insert("a", 2000)
	s.drain(p, 10)
	entries := slices.Collect(maps.Values(p.parked.rows))
	if len(entries) != 1 {
		t.Fatalf("%d rows are parked", len(entries))
	}
	entries[0].State = parking.Discarded

	want := func(when string, finished bool, pending ...string) {
		t.Helper()
		got, err := p.chores.requests.finishDiscarded(t.Context(), outbox, entries, map[string]bool{})
		s.must(err)
		if left := s.pending(); got != finished || !slices.Equal(left, pending) {
			t.Fatalf("%s: the entry may be removed: %t; the pending rows are %v", when, got, left)
		}
	}

	p.setbacks.lock(outbox.Table.Name, true, false)
	want("the outbox is set back", false, "2")
	p.setbacks.end(outbox.Table.Name)

	outbox.markStop.Store(&markStop{until: time.Now().Add(time.Hour)})
	want("the outbox waits for its marks", false, "2")
	outbox.markStop.Store(nil)

	s.must(other.db.begin(t.Context()))
	_, err := other.tables[0].lockAll(t.Context())
	s.must(err)
	want("a batch is running", false, "2")
	s.must(other.db.rollback(t.Context()))

	recorded := outbox.mapping
	outbox.mapping = "another"
	want("another mapping is recorded", false, "2")
	outbox.mapping = recorded

	want("nothing is in the way", false)
	want("the row is marked", true)

	outbox.mapping = "another"
	want("the row is not found, but under another mapping", false)

	s.exec(recreateMark)
	p = s.open(bySequence)
	outbox = p.tables[0]
	want("the marks are lost", false, "1", "2")
}
