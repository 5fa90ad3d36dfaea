package poller

import (
	"testing"
	"time"
)

func TestWhoSitsOutAShortLull(t *testing.T) {
	now := time.Unix(100, 0)
	for name, c := range map[string]struct {
		rowsOfThatPass   int
		published, waits bool
	}{
		"a poller whose last pass was empty":       {rowsOfThatPass: 1, waits: true},
		"no poller that has just published":        {rowsOfThatPass: 1, published: true},
		"no poller once a batch has had some rows": {rowsOfThatPass: 2},
	} {
		l := &lull{ended: make(chan struct{}), short: time.Second}
		if left, _ := l.enter(now, false); left > 0 {
			t.Fatalf("a poller waits for %v although no other has polled", left)
		}
		l.end(now, c.rowsOfThatPass)
		if left, _ := l.enter(now, c.published); (left > 0) != c.waits {
			t.Errorf("%s: %v is left", name, left)
		}
	}
}
