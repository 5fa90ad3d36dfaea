package service

import (
	"cmp"
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	consumersInterval = 30 * time.Second
	// consumersShare is how many readings fit into a short max_age. Up to consumersInterval, a pause also lasts that many times as long as a reading.
	consumersShare = 20
)

// watchConsumers exports how far the consumers are, while this instance is active and until ctx ends. It records their losses in NATS.
func (s *Service) watchConsumers(ctx context.Context) {
	src, err := s.copySource()
	if err != nil {
		return
	}
	reader := consumers.Reader{Source: src, Background: true}
	logged := map[string]bool{}
	recorded := true
	for pause := 2 * time.Second; retry.Sleep(ctx, pause) == nil; {
		conn := s.conn.Load()
		active := s.health.Readiness().Role == health.RoleActive
		if !active || conn == nil || !conn.Connected() {
			s.metrics.Consumers.Set(nil)
			pause = time.Second
			continue
		}

		reader.Records = s.isPublishing() // otherwise NATS may be damaged, or belong to another bridge
		began := time.Now()
		round, cancel := context.WithTimeout(ctx, time.Minute)
		report := reader.Read(round, conn)
		cancel()
		s.metrics.Consumers.Set(report)

		if recorded && report.Unrecorded != nil && ctx.Err() == nil {
			s.log.Warn("cannot record the state of consumers in NATS: meanwhile, only the metrics of this instance show new losses", "error", report.Unrecorded)
		}
		recorded = report.Unrecorded == nil
		for _, u := range report.Unseen {
			if u.Hint != "" && !logged[u.Hint] { // the session reports a server that is down
				logged[u.Hint] = true
				s.log.Info("some consumers have no metrics", "reason", u.What, "hint", "tidegate consumers shows what to do")
			}
		}

		// For example, a max_age of 100 s gives a pause of 5 s, or of 10 s if the reading took half a second.
		pause = max(cmp.Or(report.MaxAge/consumersShare, consumersInterval), time.Since(began)*consumersShare, time.Second)
		pause = min(pause, consumersInterval)
	}
}
