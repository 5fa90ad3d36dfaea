package earlier

import (
	"testing"
	"time"
)

func TestTheFirstAndLastEventMayBeOfAnyOutbox(t *testing.T) {
	at := func(second int64) trace { return trace{stored: time.Unix(second, 0)} }
	found := streamTraces{byName: map[publishedName][]trace{
		{"app", "a"}: {at(3), at(4)}, {"app", "b"}: {at(2), at(5)}, {"app", "c"}: {at(6), at(7)}, {"another", "a"}: {at(1), at(8)},
	}}
	for range 50 { // the order of a map is random
		if first, last := found.firstAndLast("app"); first != at(2) || last != at(7) {
			t.Fatalf("the events are from %d to %d", first.stored.Unix(), last.stored.Unix())
		}
	}
}
