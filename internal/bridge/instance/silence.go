package instance

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// WatchSilence returns a context whose new connections to PostgreSQL do not wait for an answer that was lost: see pgsession.Silence.
// While the server cannot tell a lost answer from a slow statement, the wait goes on, and is a problem in the health report.
func (r *Resources) WatchSilence(ctx context.Context) context.Context {
	return pgsession.WatchSilence(ctx, func(why string) {
		if why == "" {
			r.Health.Clear(health.ProblemPostgres)
			return
		}
		r.Health.Report(health.ProblemPostgres, "a statement has no answer yet, and whether PostgreSQL is working on it is unknown: "+why)
	})
}

// WatchStart is WatchSilence for the start of a source with a slot. No outbox is published meanwhile, so a long wait for a lock is a problem too.
func (r *Resources) WatchStart(ctx context.Context) context.Context {
	return pgsession.NameLocks(r.WatchSilence(ctx), func(lock string) {
		if lock == "" {
			r.Health.Clear(health.ProblemPostgres)
			return
		}
		r.Health.Report(health.ProblemPostgres, "the start is waiting for a lock: "+lock+"; "+pgsession.UnlockAdvice)
	})
}
