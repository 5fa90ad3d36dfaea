package service

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

const (
	unsentInterval = 10 * time.Second
	unsentTimeout  = 30 * time.Second
)

// unsentWatch is what the sessions and the count of unsent rows tell each other.
type unsentWatch struct {
	rounds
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

// BeginsAt tells the count of unsent rows where a session begins.
func (s *Service) BeginsAt(lsn decoder.LSN) (restartAfter func() decoder.LSN) {
	s.unsent.began.Store(uint64(lsn))
	return s.unsent.restartAfter
}

// watchUnsent counts and reports the rows that nothing will publish, while this instance is active and until ctx ends.
func (s *Service) watchUnsent(ctx context.Context) {
	src, err := s.copySource()
	if err != nil {
		return
	}
	counter := unsent.Counter{Source: src, Timeout: unsentTimeout, MayRecord: true}
	var found []slotmonitor.Unsent
	var warned time.Time

	for s.unsent.await(ctx, unsentInterval) {
		before := found
		if s.health.Readiness().Role != health.RoleActive || !counter.HasWork() {
			found = nil
			counter.Verified = nil
			counter.StaleRows = nil
			s.unsent.uncounted.Store(nil)
		} else if sql, err := src.BorrowSQL(ctx, "unsent"); err != nil { // the session reports a server that is down
			found = slotmonitor.Outdated(found)
		} else {
			counter.Began = decoder.LSN(s.unsent.began.Load())
			counter.Adding = *cmp.Or(s.Resources.Adding.Load(), new([]string))
			found, err = counter.Count(ctx, sql, s.conn.Load())
			s.Resources.ReportDamage(err)
			if err != nil && time.Since(warned) > time.Hour && ctx.Err() == nil {
				warned = time.Now()
				s.log.Warn("cannot count the rows that are not published; retrying", "error", err)
			}
			src.ReturnSQL(ctx, sql)
			s.unsent.skipped.Store(new(counter.Skipped))
			s.unsent.uncounted.Store(new(counter.Uncounted))
			s.unsent.staleUntil.Store(uint64(counter.StaleUntil))
		}

		s.metrics.Verified.Set(s.selfCheck.complete(counter.Verified))
		s.showUnsent(ctx, before, found)
		s.showStale(counter.StaleRows)
		s.unsent.finish()
	}
}

// showUnsent puts found into the metrics and the health report. It logs only the tables and reasons that before, the previous count, did not
// have.
func (s *Service) showUnsent(ctx context.Context, before, found []slotmonitor.Unsent) {
	var all []string
	for _, u := range found {
		all = append(all, u.String())
		if !slices.ContainsFunc(before, func(was slotmonitor.Unsent) bool { return was.Table == u.Table && was.Reason == u.Reason }) {
			s.log.WarnContext(notice.InResult.Mark(ctx), "rows are not published",
				"table", u.Table, "rows", u.Rows, "reason", u.Why, "hint", "tidegate status shows what to do")
		}
	}
	s.metrics.Unsent.Set(found)
	s.health.Degrade(health.ProblemUnsent, strings.Join(all, "; "))
}
