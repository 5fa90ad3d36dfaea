package poller

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// errStreamFull ends a batch early. Its stored rows are marked, and the worker continues with other outboxes.
var errStreamFull = errors.New("the stream is full")

const (
	// retryFull is how long an outbox is left out after its stream has refused a whole batch.
	retryFull = 200 * time.Millisecond
	// forgetFull, plus poll.max_delay, is how long a stream counts as full after its last refusal. The report must expire, because another
	// instance may publish the rows, and this one would then never see the stream take one.
	forgetFull = 5 * time.Second
)

// fullStreams remembers which streams are full, for each outbox, and reports them to the health check. The workers of an instance share it.
type fullStreams struct {
	health *health.Health
	forget time.Duration

	mu      sync.Mutex
	refused map[outboxStream]time.Time
}

type outboxStream struct{ table, stream string }

// waits reports whether the table's stream has refused a whole batch less than retryFull ago. No batch begins until that time has
// passed.
func (f *fullStreams) waits(t *table) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Since(f.refused[outboxStream{t.Table.Name, t.StreamName}]) < retryFull
}

// any reports whether the stream of any outbox counts as full. The session is not reported as working while one does.
func (f *fullStreams) any() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.refused) > 0
}

// record notes the result of a batch or of requested rows, and makes the instance not ready while any stream is full. stored is the number of the batch's
// finished rows, and full means that it ended with errStreamFull.
//
// A stream begins to count as full when it takes no row of a batch. That ends when it takes a row, or when f.forget has passed since
// its last refusal.
func (f *fullStreams) record(o *source.Outbox, stored int, full bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := outboxStream{o.Table.Name, o.StreamName}
	at, known := f.refused[key]
	switch {
	case full && stored == 0:
		f.refused[key] = time.Now()
	case known && (stored > 0 || time.Since(at) > f.forget):
		delete(f.refused, key)
	}
	why := map[string]bool{}
	for refused := range f.refused {
		why[instance.Refusal(publish.ReasonStreamFull, refused.stream)] = true
	}
	if len(why) == 0 {
		f.health.Clear(health.ProblemPublish)
	} else {
		f.health.ReportCause(health.ProblemPublish, strings.Join(slices.Sorted(maps.Keys(why)), "; "), publish.ReasonStreamFull)
	}
}
