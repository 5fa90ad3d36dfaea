package poller

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestStoredRowsStayUnmarkedOnlyIfTheStreamWillShowThem(t *testing.T) {
	for name, c := range map[string]struct {
		outboxes int
		stream   *publish.Stream
		want     bool
	}{
		"the stream keeps its messages": {2, &publish.Stream{}, true},
		"no other outbox waits":         {1, &publish.Stream{}, false},
		"a work queue":                  {2, &publish.Stream{Retention: jetstream.WorkQueuePolicy}, false},
		"an interest stream":            {2, &publish.Stream{Retention: jetstream.InterestPolicy}, false},
		"a limit for each subject":      {2, &publish.Stream{MaxMsgsPerSubject: 1}, false},
	} {
		w := &worker{tables: make([]*table, c.outboxes)}
		if got := w.mayGiveWay(&table{Outbox: &source.Outbox{Stream: c.stream}}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
