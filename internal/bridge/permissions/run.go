package permissions

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkEvery is the interval at which the permissions are read. A reload of the server changes them without telling its clients.
const checkEvery = 5 * time.Second

// Logins paces the new logins of a refused instance. A JWT and an auth callout fix the permissions at the login, so only a new one shows a grant.
// The zero value is ready for use.
type Logins struct {
	pause time.Duration
	next  time.Time
}

// Due reports whether to log in again now. The pauses grow for as long as the instance is refused.
func (l *Logins) Due(refused bool, now time.Time) bool {
	if !refused {
		*l = Logins{}
		return false
	}
	if now.Before(l.next) {
		return false
	}

	isFirst := l.next.IsZero() // the present login has only just been refused
	l.pause = retry.Backoff{First: 2 * time.Second, Max: 30 * time.Second}.Next(l.pause)
	l.next = now.Add(l.pause)
	return !isFirst
}

// Run repeats the last Check until ctx ends. dial opens a further connection with the present credentials.
func (w *Watcher) Run(ctx context.Context, dial func(context.Context) (*publish.Conn, error)) {
	var logins Logins
	for retry.Sleep(ctx, checkEvery) == nil {
		w.check(ctx)

		refused := w.health.Reported(health.ProblemPermission)
		standsBy := w.health.Readiness().Role == health.RoleStandby // it replaces its connection itself
		if logins.Due(refused && !standsBy, time.Now()) {
			w.reconnectIfGranted(ctx, dial)
		}
	}
}

// reconnectIfGranted makes the connection log in again, if a new login has the missing permissions. It tries that on another connection first,
// because the present one may be publishing other subjects.
func (w *Watcher) reconnectIfGranted(ctx context.Context, dial func(context.Context) (*publish.Conn, error)) {
	conn := w.connection()
	if conn == nil || !conn.Connected() {
		return
	}
	present := Ask(ctx, conn)
	if present == nil || w.accepts(*present) {
		return
	}

	trial, err := dial(ctx)
	if err != nil {
		return
	}
	defer trial.Close()
	if granted := Ask(ctx, trial); granted != nil && w.accepts(*granted) {
		w.log.Info("a new nats login has the missing permissions; reconnecting")
		conn.Drop()
	}
}

// accepts is isEnough for a caller that does not hold mu.
func (w *Watcher) accepts(grant publish.Grant) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.isEnough(grant)
}
