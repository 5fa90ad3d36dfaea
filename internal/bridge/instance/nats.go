package instance

import (
	"context"
	"errors"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// CloseRefused closes a connection on which the server has refused something. It may be closed for good, or have lost its subscriptions. Without
// such a refusal, CloseRefused does nothing. Otherwise it clears the link's Fatal, and r.Conn is nil until the next DialNATS.
func (r *Resources) CloseRefused() {
	if refused := r.Link.State().Fatal; refused != nil {
		r.CloseNATS(refused)
	}
}

// CloseNATS closes the connection for a reason, so that the next DialNATS logs in again.
func (r *Resources) CloseNATS(why error) {
	if r.Conn != nil {
		r.retireConn()
		r.Conn.Close()
	}
	if errors.Is(why, nats.ErrPermissionViolation) { // NATS was reached, although the session has dropped the connection afterwards
		r.Config.NATSLogin(nil)
	}
	r.Link.Closed(r.Permissions.Conceal(why))
	r.Conn, r.Checkpoints = nil, nil
}

// DialNATS connects, unless that is done. The client reconnects by itself.
func (r *Resources) DialNATS(ctx context.Context) error {
	if r.Conn != nil {
		return nil
	}
	hooks, retire := linkHooks(r.Link, r.Metrics.Reconnects.WithLabelValues(string(errorpolicy.SideNATS), "disconnected").Inc)
	conn, err := r.Source.DialFencedNATS(ctx, hooks, r.Stall.WriteFence)
	if err != nil {
		retire()
		return errorpolicy.FromNATS(err)
	}

	r.Conn = conn
	r.dialed.Store(conn)
	r.retireConn = retire
	r.Link.Back()
	return nil
}

// CheckPermissions reports a subject that the session about to begin may not publish to. A command has no readiness, and so does not ask.
func (r *Resources) CheckPermissions(ctx context.Context) {
	if !r.ForCommand {
		r.Permissions.Check(ctx, r.Conn, r.Source)
	}
}

// DisconnectedSince reports whether the connection is lost, or was lost since the link had counted drops. It is false if r.Conn is nil.
func (r *Resources) DisconnectedSince(drops uint64) bool {
	conn := r.Conn
	return conn != nil && (!conn.Connected() || r.Link.State().Drops != drops)
}

// linkHooks returns hooks that update a link, and call lost for each lost connection, until retire is called.
// The client calls them also after a connection was closed.
func linkHooks(link *liveness.Link, lost func()) (hooks publish.Hooks, retire func()) {
	var mu sync.Mutex
	update := func(do func()) {
		mu.Lock()
		defer mu.Unlock()
		if link != nil {
			do()
		}
	}
	hooks = publish.Hooks{
		Disconnected: func(err error) {
			update(func() {
				if link.State().Up {
					lost()
				}
				link.Lost(err)
			})
		},
		Reconnected: func() { update(func() { link.Back() }) },
		Refused:     func(err error) { update(func() { link.Refused(err) }) },
	}
	return hooks, func() { update(func() { link = nil }) }
}
