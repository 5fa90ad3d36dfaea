package inbox

import (
	"fmt"
	"testing"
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
