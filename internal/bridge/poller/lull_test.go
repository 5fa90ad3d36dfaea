package poller

import (
	"testing"
	"time"
)

func TestWhoSitsOutAShortLull(t *testing.T) {
	now := time.Unix(100, 0)
	for name, c := range map[string]struct {
		rowsOfAnotherBatch int
		published, waits   bool
	}{
		"a poller whose last pass was empty":       {1, false, true},
		"no poller that has just published":        {1, true, false},
		"no poller once a batch has had some rows": {2, false, false},
	} {
		l := &lull{ended: make(chan struct{})}
		l.pauseUntil(now.Add(time.Second))
		l.end(now, c.rowsOfAnotherBatch)
		if left, _ := l.left(now, c.published); (left > 0) != c.waits {
			t.Errorf("%s: %v is left", name, left)
		}
	}
}
