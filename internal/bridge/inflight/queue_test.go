package inflight

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
)

func TestQueueKeepsOrderAndAlwaysWakesTheReader(t *testing.T) {
	q := NewQueue()
	const n = 100_000
	go func() {
		for i := range n {
			r := &Row{}
			r.Pub.Position.Commit = decoder.LSN(i)
			q.Put(Item{Row: r})
		}
	}()
	var items []Item
	for want := 0; want < n; {
		<-q.Ready
		items = q.Take(items)
		for _, it := range items {
			if got := it.Row.Pub.Position.Commit; got != decoder.LSN(want) {
				t.Fatalf("got item %d, want %d", got, want)
			}
			want++
		}
	}
}

func TestQueueIsLongUntilItsItemsAreTaken(t *testing.T) {
	calls := 0
	q := NewQueue()
	q.Taken = func() { calls++ }
	for range long - 1 {
		q.Put(Item{Row: &Row{}})
	}
	if q.Long() {
		t.Fatalf("long with %d items", long-1)
	}
	q.Take(nil)
	q.Put(make([]Item, 1)...)
	if calls != 0 || q.Long() {
		t.Fatalf("called %d times for a short queue; long: %v", calls, q.Long())
	}
	for range long {
		q.Put(Item{Row: &Row{}})
	}
	if !q.Long() {
		t.Fatalf("not long with %d items", long)
	}
	if q.Take(nil); calls != 1 || q.Long() {
		t.Fatalf("called %d times after the items of a long queue were taken; long: %v", calls, q.Long())
	}
}

func TestBudgetIsFullAtItsLimitAndReportsFreedMemory(t *testing.T) {
	woken := 0
	b := NewBudget(100)
	b.Freed = func() { woken++ }
	b.AddInLoop([]Item{{Row: &Row{}}, {Milestone: 1}, {Row: &Row{}}})
	b.Add(90)
	if b.Full() {
		t.Fatal("full below the limit")
	}
	b.Add(500) // the row that crosses the limit is admitted, whatever its size
	if !b.Full() {
		t.Fatal("not full above the limit")
	}
	b.Finish(90)
	if woken != 0 || !b.Full() {
		t.Fatalf("woken %d times while full", woken)
	}
	b.Finish(500)
	if woken != 1 || b.Full() || b.InLoop() != 0 {
		t.Fatalf("woken %d times, full %v, %d rows in the loop", woken, b.Full(), b.InLoop())
	}
}

func TestPooledRowsUseLittleMemory(t *testing.T) {
	var p Pool
	for range maxFree {
		r := &Row{}
		r.Pub.Owner = r
		r.Pub.Msg.Body = make([]byte, 0, 60<<10)
		r.Pub.Size = r.Memory()
		p.Put(r)
	}
	size := int64(0)
	for _, r := range p.free {
		size += r.Memory()
	}
	if size > 32<<20 {
		t.Fatalf("%d pooled rows use %d MiB that no budget counts", len(p.free), size>>20)
	}
}

func TestMergedMilestonesKeepTheLastCommitAndPassNoRow(t *testing.T) {
	q, r := NewQueue(), &Row{}
	q.Put(Item{Milestone: 2, LastCommit: 1})
	q.Put(Item{Milestone: 4}, Item{Row: r})
	q.Put(Item{Milestone: 8, LastCommit: 5})
	q.Put(Item{Milestone: 7, LastCommit: 6})
	want := []Item{{Milestone: 4, LastCommit: 1}, {Row: r}, {Milestone: 8, LastCommit: 6}}
	if got := q.Take(nil); !slices.Equal(got, want) || len(q.Ready) != 1 {
		t.Errorf("got %v with %d wake-ups, want %v", got, len(q.Ready), want)
	}
}

func TestReadingResumesWheneverTheBudgetStopsBeingFull(t *testing.T) {
	for used := range int64(6) {
		woken := false
		b := NewBudget(3)
		b.Freed = func() { woken = true }
		b.Add(used)
		wasFull := b.Full()
		b.Finish(1)
		if woken != (wasFull && !b.Full()) {
			t.Errorf("with %d bytes in use: woken %t", used, woken)
		}
	}
}
