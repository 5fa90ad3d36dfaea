package service

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// countSlack is how late a poller's own count of the backlog may be.
	countSlack = 2 * time.Second
	// countTimeout is how long a count may take before the backlog is unknown. Each further outbox adds countEach, because they are counted
	// in turn, and the server may be far away.
	countTimeout = 10 * time.Second
	countEach    = time.Second
)

// showWaitingPoller counts the backlog while the pollers do not, because they wait for NATS or are held up, until ctx ends. While they cannot
// renew their claim in NATS, it also keeps its PostgreSQL session, which tidegate remove looks for. With a slot, the slot monitor does both.
func (s *Service) showWaitingPoller(ctx context.Context) {
	src, err := s.copySource()
	if err != nil {
		return
	}
	session := s.source.UnwatchedSQL(s.source.GuardPurpose())
	defer session.Close(ctx)
	var counter polled.Counter
	shown := s.metrics.Slot
	interval := s.config.Monitor.Interval
	began := time.Now()
	// failedAt is when the last count has failed.
	var failedAt time.Time

	look := func(count bool) error {
		ctx, cancel := context.WithTimeout(ctx, countTimeout+time.Duration(max(0, len(src.Outboxes)-1))*countEach)
		defer cancel()
		sql, err := session.Conn(ctx)
		if err != nil {
			return err
		}
		if err := sql.Ping(ctx); err != nil || !count {
			return err
		}
		backlog, _, err := counter.CountSource(ctx, sql, src) // the backlog names an outbox that is left out
		if err != nil {
			failedAt = time.Now()
			return err
		}
		shown.ShowBacklog(backlog)
		return nil
	}

	for retry.Sleep(ctx, time.Second) == nil {
		waiting := !s.link.State().Up || s.health.Reported(health.ProblemSession)
		age := time.Since(shown.ReadAt())
		heldUp := min(age, time.Since(began)) > interval+s.config.Poll.MaxDelay+countSlack
		if !waiting && !heldUp {
			session.Close(ctx)
			continue
		}
		due := min(age, time.Since(failedAt)) >= interval
		if err := look(due); err != nil {
			shown.ShowUncounted(err)
			session.Close(ctx)
		}
	}
}
