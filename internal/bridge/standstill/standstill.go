// Package standstill ends a command that waits for a bridge which cannot go on, and says why, as tidegate status does.
//
// The command ends only if nothing has moved for http.ready_grace, and the bridge has all that time reported an obstacle that needs an
// operator. So a bridge that is slow, a takeover, an outage and a fault that is cured soon end nothing. They get a warning at most.
package standstill

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

const (
	// AskEvery is the shortest interval at which the bridges are asked. Their rate is that of the last second.
	AskEvery = time.Second
	// askAfter is how long a wait may stand still without a question. An idle bridge looks for requests every two seconds.
	askAfter = 3 * time.Second
)

// Watch follows one wait. It is not safe for concurrent use.
type Watch struct {
	Log *slog.Logger
	// Grace is http.ready_grace. It counts as askAfter at least.
	Grace time.Duration
	// Bridges returns the state of the bridges that can be asked.
	Bridges func(context.Context) []slotmonitor.Bridge
	// Table is the outbox whose rows are awaited, or empty.
	Table string
	// Elsewhere means that the wait may be for another process, about which tidegate status can tell more.
	Elsewhere bool

	position         uint64
	movedAt, askedAt time.Time
	stoppedAt        time.Time // since when each answer has had an obstacle that needs an operator
	warned           map[string]bool
}

// Look is the state of a wait.
type Look struct {
	At time.Time
	// Position is any number that changes when the wait makes progress.
	Position uint64
	// Explained means that the command shows a reason of its own for a standstill, which will end. The wait then goes on in any case.
	Explained bool
}

// Check returns an *exitcode.Error if the wait should end. Call it regularly.
func (w *Watch) Check(ctx context.Context, look Look) error {
	now := look.At
	if w.movedAt.IsZero() || look.Position != w.position {
		w.position, w.movedAt, w.stoppedAt = look.Position, now, time.Time{}
	}
	if now.Sub(w.movedAt) < askAfter || now.Sub(w.askedAt) < AskEvery {
		return nil
	}
	w.askedAt = now

	obstacle, stores := w.ask(ctx)
	if stores { // the position stands still within a large transaction, or behind a backlog
		w.movedAt, w.stoppedAt = now, time.Time{}
		return nil
	}

	grace := max(w.Grace, askAfter)
	if obstacle == nil || !obstacle.NeedsOperator {
		w.stoppedAt = time.Time{}
		if now.Sub(w.movedAt) >= grace && !look.Explained {
			w.warnOfDelay(obstacle)
		}
		return nil
	}

	if w.stoppedAt.IsZero() {
		w.stoppedAt = now
	}
	if now.Sub(w.stoppedAt) >= grace && !look.Explained {
		return stopped(obstacle)
	}
	if w.isNew(obstacle.Title) {
		w.Log.Warn("still waiting", "reason", clause(obstacle), "hint", obstacle.Next())
	}
	return nil
}

// Stopped returns the error of Check if a bridge needs an operator now, and otherwise nil. It is for a wait that ends anyway.
func (w *Watch) Stopped(ctx context.Context) error {
	if obstacle, _ := w.ask(ctx); obstacle != nil && obstacle.NeedsOperator {
		return stopped(obstacle)
	}
	return nil
}

// ask returns the gravest obstacle of the bridges, or nil, and whether one of them stores events.
func (w *Watch) ask(ctx context.Context) (gravest *condition.Obstacle, stores bool) {
	for _, b := range w.Bridges(ctx) {
		stores = stores || b.Rate > 0
		if o := condition.ObstacleOf(&b, w.Table); o != nil && (gravest == nil || o.NeedsOperator && !gravest.NeedsOperator) {
			gravest = o
		}
	}
	return gravest, stores
}

// warnOfDelay says why nothing moves, or how to find that out. obstacle may be nil.
func (w *Watch) warnOfDelay(obstacle *condition.Obstacle) {
	switch {
	case obstacle != nil && w.isNew(obstacle.Title):
		w.Log.Warn("still waiting", "reason", obstacle.Why, "hint", obstacle.Next())
	case obstacle == nil && w.Elsewhere && len(w.warned) == 0 && w.isNew(""):
		w.Log.Warn("still waiting, and the bridge shows no progress",
			"hint", "tidegate status shows why; for a bridge on another machine, add --bridge HOST:9464")
	}
}

// isNew reports whether there has been no warning with a title yet, and notes it.
func (w *Watch) isNew(title string) bool {
	if w.warned[title] {
		return false
	}
	if w.warned == nil {
		w.warned = map[string]bool{}
	}
	w.warned[title] = true
	return true
}

func stopped(o *condition.Obstacle) error {
	return &exitcode.Error{
		Code: exitcode.Found,
		Err:  fmt.Errorf("wait for rows: %s: %s", clause(o), o.Why),
		Hint: o.Next() + ". Then run this command again",
	}
}

// clause returns the title of an obstacle as a part of a sentence.
func clause(o *condition.Obstacle) string { return strings.ToLower(o.Title[:1]) + o.Title[1:] }
