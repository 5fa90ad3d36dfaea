package tenants_test

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// wait is what has happened while rows were waiting. It has no time, because a busy machine would make that longer.
type wait struct {
	// requests are those to PostgreSQL, of the instance that has sent the fewest. The others may be idle while that one starts.
	requests int
	// lockTimeouts is how often a bridge has waited for a lock in vain. Each time takes a quarter of a second.
	lockTimeouts int
	// overtakers is the most messages that one polled backlog has got in front of the rows.
	overtakers int
}

// allowance returns the longest wait that is right: a start and a few passes over all outboxes.
func (h *history) allowance() wait {
	const (
		workers = 3 // of a polling instance
		passes  = 15
		// An outbox needs requests for its start, and for the batch with its row. The rest are for the source itself.
		forOutbox, forSource = 40, 500
		triesOfALock         = 4
	)
	instances := len(h.instances)
	if h.beside != nil {
		instances++
	}
	return wait{
		requests:     forSource + h.tenants*(forOutbox+passes*workers),
		lockTimeouts: instances * workers * triesOfALock * len(h.locks()),
		overtakers:   instances * workers * passes * batchRows,
	}
}

// waiting is a wait for committed rows, with the counts at its beginning.
type waiting struct {
	*history
	awaited []row
	began   time.Time
	// blockedFor is how long one statement may wait for a lock while the rows do.
	blockedFor time.Duration

	storedBefore, timeoutsBefore int
	requestsBefore               map[*instance]int64
}

func (h *history) beginWait(rows []row) *waiting {
	stored, _ := h.Stored()
	w := &waiting{
		history: h, awaited: rows, began: time.Now(), blockedFor: 10 * time.Second,
		storedBefore: int(stored), timeoutsBefore: h.lockTimeouts(), requestsBefore: map[*instance]int64{},
	}
	for _, i := range h.instances {
		w.requestsBefore[i] = i.requests.Load()
	}
	return w
}

// await waits until the rows are stored, and every instance has begun its work. It fails as soon as that has taken too much.
func (w *waiting) await() {
	var waited wait
	left := func() int {
		w.wantRunning()
		now := wait{requests: w.requests(), lockTimeouts: w.lockTimeouts() - w.timeoutsBefore}
		rows := w.stream.lacking(w.awaited)
		starting := slices.DeleteFunc(slices.Clone(w.instances), (*instance).hasBegun)
		if len(rows)+len(starting) == 0 {
			return 0 // now may include what came afterwards
		}
		waited = now
		w.check(waited, rows)
		w.checkNotBlocked(rows)
		return len(rows) + len(starting) + w.aheadInSlot()
	}
	if !testkit.Drained(timeout, left) {
		w.Fatalf("nothing moves after %+v: an instance has not begun, or rows of %s wait", waited, tablesOf(w.stream.lacking(w.awaited)))
	}

	for _, t := range w.begun {
		if t.kind == backlog && w.mode.Polls() {
			waited.overtakers = max(waited.overtakers, w.stream.overtakers(t.table(), w.storedBefore, w.awaited))
		}
	}
	w.tell("the other outboxes have waited for %+v of %+v", waited, w.allowance())
	w.check(waited, w.awaited)
}

func (w *waiting) check(waited wait, rows []row) {
	allowed := w.allowance()
	if waited.requests > allowed.requests || waited.lockTimeouts > allowed.lockTimeouts || waited.overtakers > allowed.overtakers {
		w.Fatalf("a start or the rows of %s have waited for %+v, and only %+v is allowed", tablesOf(rows), waited, allowed)
	}
}

// checkNotBlocked finds a bridge that waits for a lock without a limit. Such a bridge sends nothing that could be counted.
func (w *waiting) checkNotBlocked(rows []row) {
	if time.Since(w.began) < w.blockedFor || w.beside != nil { // a release may be blocked
		return
	}
	const query = `SELECT left(query, 200) FROM pg_stat_activity
		WHERE datname = current_database() AND usename = $1 AND wait_event_type = 'Lock' AND query_start < now() - make_interval(secs => $2)`
	if blocked := testkit.Column[string](w, w.URL, query, w.Role.Name, w.blockedFor.Seconds()); len(blocked) > 0 {
		w.Fatalf("a start or the rows of %s wait, while the bridge is blocked by a lock: %q", tablesOf(rows), blocked)
	}
}

func (w *waiting) requests() int {
	fewest := math.MaxInt
	for i, before := range w.requestsBefore {
		fewest = min(fewest, int(i.requests.Load()-before))
	}
	return fewest
}

// aheadInSlot returns how many rows a slot has yet to send. It keeps the order of commits, so the progress of a backlog is that of later rows.
func (w *waiting) aheadInSlot() int {
	if w.mode.Polls() {
		return 0
	}
	return len(w.stream.lacking(w.rows))
}

// lockTimeouts returns how many PostgreSQL has logged.
func (h *history) lockTimeouts() (count int) {
	const lockNotAvailable = " 55P03 "
	for line := range strings.Lines(h.PG.Log()) {
		if strings.Contains(line, lockNotAvailable) && strings.Contains(line, " ERROR: ") {
			count++
		}
	}
	return count
}
