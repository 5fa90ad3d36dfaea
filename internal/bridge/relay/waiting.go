package relay

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// showWaitingPoller keeps a PostgreSQL session while a poller cannot renew its claim in NATS, until ctx ends. tidegate remove looks for that
// session. With a slot, the slot monitor has it all the time.
func (b *Relay) showWaitingPoller(ctx context.Context) {
	r := b.Resources
	session := r.Source.LazySQL(r.Source.GuardPurpose())
	defer session.Close(ctx)
	for retry.Sleep(ctx, time.Second) == nil {
		waiting := !r.Link.State().Up || r.Health.Reported(health.ProblemSession)
		if !waiting {
			session.Close(ctx)
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
		sql, err := session.Conn(bounded)
		if err == nil && sql.Ping(bounded) != nil {
			session.Close(ctx)
		}
		cancel()
	}
}
