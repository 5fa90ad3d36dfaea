package instance

import (
	"context"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/internal/state/owner"
)

// contestedFor is how long health.ProblemContested outlasts the last attempt to take the source. That is long enough for its alert to fire.
const contestedFor = 20 * time.Minute

// contest is the last attempt that this process knows of.
type contest struct {
	mu sync.Mutex
	by string
	at time.Time
	// readAt is when the note of a refused bridge was last looked for.
	readAt time.Time
}

// contestEvery is the least time between two reads of that note. It only causes a warning.
const contestEvery = 7 * time.Second

// beginRead reports whether the caller is to read the note now. A result of true counts as that read, so the next one comes after contestEvery.
func (c *contest) beginRead(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.readAt) < contestEvery {
		return false
	}
	c.readAt = now
	return true
}

// Contested reports that another environment has tried to take the source at a time. by describes it. The health report shows it for
// contestedFor. An attempt that is older than that, or no newer than the last one, is ignored.
func (r *Resources) Contested(by string, at time.Time) {
	c := r.contest
	c.mu.Lock()
	defer c.mu.Unlock()
	if !at.After(c.at) || time.Since(at) > contestedFor {
		return
	}
	if by != c.by || at.Sub(c.at) > contestedFor {
		r.Log.Warn("another environment has tried to take this source; this bridge continues", "rival", by, "hint", "find it, and "+owner.Separate)
	}
	c.by, c.at = by, at
	r.Health.Degrade(health.ProblemContested, by+" has tried to take this source; "+owner.Separate)
}

// showContest reports the note that a refused bridge has left in NATS, if this process has reached the owner's server and not the rival's.
// It ends the report after contestedFor.
func (r *Resources) showContest(ctx context.Context) {
	if !r.contest.beginRead(time.Now()) {
		return
	}
	note, err := r.Guard.LastContest(ctx, r.Conn)
	r.ReportDamage(err)
	hasNote := err == nil && !note.At.IsZero()
	if hasNote && r.Guard.Reached(&note.Owner) && !r.Guard.Reached(&note.Rival) {
		r.Contested("a bridge for "+note.Rival.String(), note.At)
	}
	r.contest.mu.Lock()
	defer r.contest.mu.Unlock()
	if time.Since(r.contest.at) > contestedFor {
		r.Health.Degrade(health.ProblemContested, "")
	}
}
