package relay

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	unsentInterval = 10 * time.Second
	unsentTimeout  = 30 * time.Second
)

// unsentWatch is what the sessions and the count of unsent rows tell each other.
type unsentWatch struct {
	rounds
	// conn is the connection of the last session.
	conn      atomic.Pointer[publish.Conn]
	skipped   atomic.Pointer[[]slotmonitor.Unsent]
	uncounted atomic.Pointer[[]string]
	// began is the LSN at which the walsender of the last session has begun.
	began atomic.Uint64
	// staleUntil is the last value of unsent.Counter.StaleUntil.
	staleUntil atomic.Uint64
}

// restartAfter returns the LSN after whose confirmation the session has to be restarted, or 0.
func (w *unsentWatch) restartAfter() decoder.LSN {
	if lsn := w.staleUntil.Load(); lsn > w.began.Load() {
		return decoder.LSN(lsn)
	}
	return 0
}

// prepareBoundaries tells the count of unsent rows where a session begins, and returns the recorder of its boundaries. It also sets
// o.RestartAfter. The slot must exist, as o.Created or o.Found.
func (b *Relay) prepareBoundaries(sql *pgx.Conn, o *pipeline.Options, cp *publish.Checkpoint) *unsent.Recorder {
	start := &unsent.Recorder{Source: b.source, NATS: b.conn(), SQL: sql, Checkpoint: cp, Replay: o.Mode == pipeline.ModeReplay}
	if isFirst(o.Mode) {
		start.Checkpoint = nil
	}
	if o.Mode == pipeline.ModeCopy {
		start.Snapshot = o.Created.Snapshot
	}
	o.RestartAfter = b.unsent.restartAfter
	if o.Created != nil {
		b.unsent.began.Store(uint64(o.Created.ConsistentPoint))
	} else {
		b.unsent.began.Store(uint64(o.Found.Confirmed))
	}
	return start
}

// watchUnsent counts and reports the rows that nothing will publish, while this instance is active and until ctx ends.
func (b *Relay) watchUnsent(ctx context.Context) {
	src, err := b.copySource()
	if err != nil {
		return
	}
	counter := unsent.Counter{Source: src, Timeout: unsentTimeout, MayRecord: true}
	var found []slotmonitor.Unsent
	var warned time.Time

	for b.unsent.await(ctx, unsentInterval) {
		before := found
		if b.health.Readiness().Role != health.RoleActive || !counter.HasWork() {
			found = nil
			counter.Verified = nil
			b.unsent.uncounted.Store(nil)
		} else if sql, err := src.BorrowSQL(ctx, "unsent"); err != nil { // the session reports a server that is down
			found = slotmonitor.Outdated(found)
		} else {
			counter.Began = decoder.LSN(b.unsent.began.Load())
			found, err = counter.Count(ctx, sql, b.unsent.conn.Load())
			b.Resources.ReportDamage(err)
			if err != nil && time.Since(warned) > time.Hour && ctx.Err() == nil {
				warned = time.Now()
				b.log.Warn("cannot count the rows that are not published; retrying", "error", err)
			}
			src.ReturnSQL(ctx, sql)
			b.unsent.skipped.Store(new(counter.Skipped))
			b.unsent.uncounted.Store(new(counter.Uncounted))
			b.unsent.staleUntil.Store(uint64(counter.StaleUntil))
		}

		b.metrics.Verified.Set(b.selfCheck.complete(counter.Verified))
		b.showUnsent(ctx, before, found)
		b.unsent.finish()
	}
}

// showUnsent puts found into the metrics and the health report. It logs only the tables and reasons that before, the previous count, did not
// have.
func (b *Relay) showUnsent(ctx context.Context, before, found []slotmonitor.Unsent) {
	var all []string
	for _, u := range found {
		all = append(all, u.String())
		if !slices.ContainsFunc(before, func(was slotmonitor.Unsent) bool { return was.Table == u.Table && was.Reason == u.Reason }) {
			b.log.WarnContext(notice.InResult.Mark(ctx), "rows are not published",
				"table", u.Table, "rows", u.Rows, "reason", u.Why, "hint", "tidegate status shows what to do")
		}
	}
	b.metrics.Unsent.Set(found)
	b.health.Degrade(health.ProblemUnsent, strings.Join(all, "; "))
}
