package inbox

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
)

func TestQueueIsBoundedByEventsAndBytes(t *testing.T) {
	for name, test := range map[string]struct{ size, fit int }{
		"by events": {1, 10}, "by bytes": {maxBytes / 4, 4}, "a single larger event": {2 * maxBytes, 1},
	} {
		q := newQueue(streamPlace{}, 10)
		n := 0
		for q.tryAdd(&Event{aggregate: fmt.Sprint(n % 2), size: test.size, streamPlace: streamPlace{seq: uint64(n + 1)}}) {
			n++
		}
		if n != test.fit {
			t.Errorf("%s: %d events fit", name, n)
		}
		q.finish(<-q.ready)
		if !q.tryAdd(&Event{}) {
			t.Errorf("%s: no event fits after one has finished", name)
		}
	}
}

func TestPositionStopsBeforeTheOldestUnfinishedEvent(t *testing.T) {
	q := newQueue(streamPlace{seq: 4}, 10)
	for seq := uint64(5); seq < 8; seq++ {
		q.tryAdd(&Event{aggregate: fmt.Sprint(seq), streamPlace: streamPlace{seq: seq}})
	}
	first, second, third := <-q.ready, <-q.ready, <-q.ready
	for _, step := range []struct {
		finished *lane
		want     uint64
	}{{third, 4}, {first, 5}, {second, 7}} {
		q.finish(step.finished)
		if got := q.position().seq; got != step.want {
			t.Errorf("position %d, want %d", got, step.want)
		}
	}
}

func TestMessagesOfOtherPartitionsMoveThePositionPastNoUnfinishedEvent(t *testing.T) {
	q := newQueue(streamPlace{}, 10)
	for i, owner := range "-a--b-" {
		at := streamPlace{uint64(i + 1), int64(i + 1)}
		if owner == '-' {
			q.pass(at)
		} else {
			q.tryAdd(&Event{aggregate: string(owner), streamPlace: at})
		}
	}
	for _, want := range []int64{1, 4} {
		oldest, _ := q.oldest()
		if q.position().stored != want || oldest != want+1 {
			t.Errorf("the position is %v and the oldest event %d, want %d and the next", q.position(), oldest, want)
		}
		q.finish(<-q.ready)
	}
}

func TestEveryDueAggregateIsReleasedByOneWorker(t *testing.T) {
	q := newQueue(streamPlace{}, 10)
	q.maxReleasing = 2
	q.release("a")
	q.release("a", "b", "c")
	q.tryAdd(&Event{aggregate: "b"})
	a, b := <-q.ready, <-q.ready
	fresh := <-q.ready
	if b.aggregate != "b" || fresh.parked || !q.hold(fresh) {
		t.Fatalf("got the lanes %v, %v and %v", a, b, fresh)
	}

	q.released(b, false)
	if len(q.ready) != 2 || q.another() != fresh || q.another().aggregate != "c" {
		t.Error("the held lane and the next aggregate do not follow")
	}
}

func TestFinishedEventLeavesMemoryWhileAnEarlierOneIsUnfinished(t *testing.T) {
	q := newQueue(streamPlace{}, 10)
	for seq := uint64(1); seq <= 2; seq++ {
		q.tryAdd(&Event{aggregate: fmt.Sprint(seq), Data: []byte("body"), streamPlace: streamPlace{seq: seq}})
	}
	first, second := <-q.ready, <-q.ready
	q.finish(second)
	if slices.ContainsFunc(q.unsaved, func(e *Event) bool { return e.finished && e.Data != nil }) {
		t.Error("the queue keeps the body of a finished event")
	}
	if q.finish(first); q.position().seq != 2 {
		t.Errorf("position %d, want 2", q.position().seq)
	}
}

func TestShortHeadersFillTheQueueByTheirMemory(t *testing.T) {
	header := nats.Header{}
	for i := range 5000 {
		header.Set(fmt.Sprint(i), "")
	}
	q, e := newQueue(streamPlace{}, 1000), newEvent("a", header, nil, "1")
	for q.tryAdd(new(*e)) {
	}
	if q.count > 50 { // each takes about 1 MiB
		t.Errorf("%d events fit", q.count)
	}
}
