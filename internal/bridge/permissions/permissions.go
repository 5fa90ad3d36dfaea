// Package permissions reports the subjects that NATS refuses the bridge, for as long as it refuses them. A session cannot do that: it learns of
// a refusal only from a row, ends with it, and the next session makes progress with other rows.
package permissions

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// askTimeout is how long the server may take to tell the permissions. A start waits for it.
	askTimeout = 2 * time.Second
	// calmFor is how long sessions must work before a refusal counts as ended, although no permission has changed: the row may have been
	// corrected or deleted. Each session begins with the rows that the last one has left, so a refusal that lasts is met again sooner.
	calmFor = 15 * time.Second
)

// Watcher owns health.ProblemPermission and health.ProblemUntried. It is safe for concurrent use.
type Watcher struct {
	health *health.Health
	log    *slog.Logger

	// asking is held during a check, so that an answer never replaces a later one.
	asking sync.Mutex

	// awaitsProof is set while a need is denied, and no acknowledged event has shown that NATS maps it.
	awaitsProof atomic.Bool

	mu sync.Mutex
	// conn and the next four fields are those of the last call of Check.
	conn       *publish.Conn
	needs      []need
	patterns   patterns
	listed     []string
	sourceName string
	trial      trial
	// refused is the subject whose refusal last ended a session, or "" once it is allowed.
	refused string
	// lacking is the need that the server's last answer denied, or "".
	lacking string
	// calmSince is when a session last began or failed, or the server last showed a denial.
	calmSince time.Time
}

// NewWatcher returns a Watcher that knows no connection yet.
func NewWatcher(h *health.Health, log *slog.Logger) *Watcher { return &Watcher{health: h, log: log} }

// Check compares the permissions of conn with what src needs, and reports the result. Run repeats that. Call it before the instance can
// become ready, and after the tables of src are described.
func (w *Watcher) Check(ctx context.Context, conn *publish.Conn, src *source.Source) {
	needs := needsOf(src, conn)
	w.mu.Lock()
	w.conn, w.needs, w.patterns = conn, needs, patternsOf(src)
	w.listed, w.sourceName = listedSubjects(src), src.Config.Source.Name
	w.mu.Unlock()
	w.check(ctx)
}

// Attempting records that an attempt to publish or to stand by begins.
func (w *Watcher) Attempting() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calmSince = time.Now()
}

// Refused records the refusal that has ended a session. It ignores any error but a refusal to publish.
func (w *Watcher) Refused(err error) {
	subject := refusedSubject(err)
	if subject == "" {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refused = subject
	w.noteOutcome(subject, false)
	w.calmSince = time.Now()
	w.report()
}

// check asks the server for the permissions, and reports the result.
func (w *Watcher) check(ctx context.Context) {
	w.asking.Lock()
	defer w.asking.Unlock()
	conn := w.connection()
	if conn == nil || !conn.Connected() {
		w.Attempting() // no row is tried, so the time proves nothing
		return
	}

	grant := Ask(ctx, conn)
	if grant != nil && w.beginTrial(*grant, time.Now()) {
		w.shareOutcomes(ctx, conn)
	}
	if ctx.Err() == nil {
		w.judge(grant, time.Now())
	}
}

func (w *Watcher) connection() *publish.Conn {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.conn
}

// judge reports or clears the problem. grant is nil if the server has not told the permissions.
func (w *Watcher) judge(grant *publish.Grant, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lacking = ""
	if grant != nil {
		w.lacking = w.deniedNeed(*grant)
		w.health.Degrade(health.ProblemUntried, describeUntried(w.trial.untried(*grant, w.needs, w.listed)))
	}

	// A refused request that is no need may never be made again, for example because someone else has created the stream.
	refusesNeed := slices.ContainsFunc(w.needs, func(n need) bool { return n.includes(w.refused) && !w.trial.Accepted[n.String()] })
	// A standby tries no row, so only a grant ends its refusal.
	awaitsGrant := refusesNeed && w.health.Readiness().Role == health.RoleStandby

	switch {
	case grant != nil && w.isEnough(*grant):
		w.clear()
	case grant != nil && (w.lacking != "" || awaitsGrant):
		w.calmSince = now
		w.report()
	case w.health.Reported(health.ProblemSession):
		w.calmSince = now
	case now.Sub(w.calmSince) >= calmFor:
		w.clear()
	}
}

// deniedNeed returns a need that grant denies and that NATS is not known to map, or "". The caller holds mu.
func (w *Watcher) deniedNeed(grant publish.Grant) string {
	lacks := func(n need) bool { return n.isDenied(grant) && !w.trial.isMapped(n, grant, w.needs, w.listed) }
	if i := slices.IndexFunc(w.needs, lacks); i >= 0 {
		return w.needs[i].String()
	}
	return ""
}

// isEnough reports whether grant would end the problem. The caller holds mu.
func (w *Watcher) isEnough(grant publish.Grant) bool {
	stillRefuses := w.refused != "" && !grant.Allows(w.refused)
	return !stillRefuses && w.deniedNeed(grant) == ""
}

// report names the lacking need, or else the refused subject. Only the log gets the subject of a row. The caller holds mu.
func (w *Watcher) report() {
	if !w.health.Reported(health.ProblemPermission) {
		w.log.Warn("this instance could not publish; checking again", "error", Denial(cmp.Or(w.lacking, w.refused)), "hint", natsuser.BridgeIsRefused)
	}
	err := Denial(cmp.Or(w.lacking, w.patterns.describe(w.refused)))
	w.health.ReportCause(health.ProblemPermission, err.Error(), errorpolicy.Cause(err))
}

func (w *Watcher) clear() {
	if w.health.Reported(health.ProblemPermission) {
		w.log.Info("nats permissions restored")
	}
	w.refused = ""
	w.health.Clear(health.ProblemPermission)
}

// Ask returns what the user of conn may publish, or nil if the server does not tell.
func Ask(ctx context.Context, conn *publish.Conn) *publish.Grant {
	if conn.OlderThan(2, 10, 0) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	grants, err := conn.Grants(ctx)
	if err != nil {
		return nil
	}
	return &grants.Publish
}
