package pipeline

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/slot"
)

// visibility makes rows wait while their commit waits for a synchronous standby. The slot sends a commit as soon as the primary has
// flushed it, and a failover may still lose it then. Other sessions see it only once the standby has it.
//
// Only the transformer waits, so the walsender keeps getting status updates. A commit could wait for the bridge itself only if that counts
// as a standby. The drift check goes on during the wait, and ends the session then.
type visibility struct {
	server    Server
	walsender slot.Walsender
	log       *slog.Logger

	// seen is the last snapshot, or nil. One serves a whole backlog.
	seen   *lookup.Snapshot
	seenAt time.Time
	// since is when the first row that cannot go on began to wait. It is zero while no row waits.
	since  time.Time
	logged bool
	// wait says why that row waits. It is nil until reportWaitAfter has passed. Any goroutine may read it.
	wait atomic.Pointer[lookup.Wait]
}

const (
	// snapshotLasts keeps a snapshot from being used after its transaction ids have wrapped around.
	snapshotLasts = time.Minute
	// reportWaitAfter is longer than a working standby usually needs.
	reportWaitAfter = time.Second
)

// passable returns how many of the first items may be published. It sends one query at most. After 0, call it again after delay.
func (v *visibility) passable(ctx context.Context, items []inflight.Item) int {
	n, err := v.countVisible(ctx, items)
	if n == 0 {
		v.explain(items[0].Row.Event.XID, err)
		return 0
	}
	if v.logged {
		v.log.Info("the commit is visible; publishing resumes", "waited", time.Since(v.since).Round(time.Millisecond).String())
	}
	v.since = time.Time{}
	v.logged = false
	v.wait.Store(nil)
	return n
}

// countVisible returns the number of items before the first row that has to wait, and the error if no new snapshot could be read.
func (v *visibility) countVisible(ctx context.Context, items []inflight.Item) (int, error) {
	last := lastFromSlot(items)
	if v.server == nil || last == nil || !v.server.MayWait(ctx, last.Event.Position.Commit) {
		return len(items), nil
	}
	if time.Since(v.seenAt) > snapshotLasts {
		v.seen = nil
	}
	if n := v.countSeen(items); n > 0 {
		return n, nil
	}
	seen, err := v.server.Snapshot(ctx, v.walsender)
	if err != nil {
		return 0, err
	}
	v.seen = seen
	v.seenAt = time.Now()
	return v.countSeen(items), nil
}

// countSeen returns the number of items before the first row whose transaction the last snapshot does not see.
func (v *visibility) countSeen(items []inflight.Item) int {
	for i, it := range items {
		if isFromSlot(it) && (v.seen == nil || !v.seen.Sees(it.Row.Event.XID)) {
			return i
		}
	}
	return len(items)
}

// isFromSlot reports whether an item is a row that the slot has sent. Other rows were read from a table.
func isFromSlot(it inflight.Item) bool { return it.Row != nil && it.Row.Event.XID != 0 }

// lastFromSlot returns the last row that the slot has sent, or nil.
func lastFromSlot(items []inflight.Item) *inflight.Row {
	for _, it := range slices.Backward(items) {
		if isFromSlot(it) {
			return it.Row
		}
	}
	return nil
}

// explain records why the row of a transaction waits, and logs that once. err is the failure of the last query, or nil.
func (v *visibility) explain(xid uint32, err error) {
	if v.since.IsZero() {
		v.since = time.Now()
	}
	if time.Since(v.since) < reportWaitAfter {
		return
	}
	wait := lookup.Wait{Why: fmt.Sprintf("commit of xid %d waits for a synchronous standby", xid), Cause: health.CauseCommitWaits}
	hint := "start the standby, or remove it from synchronous_standby_names"
	if err != nil {
		wait = lookup.Wait{Why: "synchronous_standby_names is set, so events wait until their commits are known to be visible: " + err.Error()}
		hint = "run tidegate doctor"
	}
	v.wait.Store(&wait)
	if !v.logged {
		v.logged = true
		v.log.Warn("events wait until their commit is visible", "reason", wait.Why, "hint", hint)
	}
}

// delay returns the time until the next query. It adds a quarter to the wait at most, and 200 ms to a long one.
func (v *visibility) delay() time.Duration {
	return min(max(time.Since(v.since)/4, 500*time.Microsecond), 200*time.Millisecond)
}

// waiting returns why a row has been waiting for long, and whether one has.
func (v *visibility) waiting() (lookup.Wait, bool) {
	if p := v.wait.Load(); p != nil {
		return *p, true
	}
	return lookup.Wait{}, false
}
