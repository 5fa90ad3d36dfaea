package instance

import (
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// WatchSilence keeps the connections of r.Source from waiting for an answer that was lost: see pgsession.Silence. Call it before r is used.
// While the server cannot tell a lost answer from a slow statement, the wait goes on, and is a problem in the health report.
// With a slot, these connections belong to the start. No outbox is published meanwhile, so a long wait for a lock is a problem too.
func (r *Resources) WatchSilence() {
	waits := r.Config.Waits
	waits.Silence = pgsession.Watched().Silence
	waits.Silence.Unknown = r.reportWait("a statement has no answer yet, and whether PostgreSQL is working on it is unknown: ", "")
	if !r.Source.Polls() {
		waits.Silence.Locked = r.reportWait("the start is waiting for a lock: ", "; "+pgsession.UnlockAdvice)
	}
	r.Config = r.Config.With(waits)
	*r.Source = *r.Source.With(r.Config)
}

// reportWait returns a function that reports the reason of a wait between two texts. The reason "" ends the problem.
func (r *Resources) reportWait(before, after string) func(why string) {
	return func(why string) {
		if why == "" {
			r.Health.Clear(health.ProblemPostgres)
			return
		}
		r.Health.Report(health.ProblemPostgres, before+why+after)
	}
}
