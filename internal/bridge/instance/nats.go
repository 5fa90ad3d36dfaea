package instance

import (
	"context"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// CloseRefused closes a connection on which the server has refused something. It may be closed for good, or have lost its subscriptions. Without
// such a refusal, CloseRefused does nothing. Otherwise it clears the link's Fatal, and r.Conn is nil until the next DialNATS.
func (r *Resources) CloseRefused() {
	refused := r.Link.State().Fatal
	if refused == nil {
		return
	}
	if r.Conn != nil {
		r.retireConn()
		r.Conn.Close()
	}
	r.Link.Closed(refused)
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
	r.retireConn = retire
	r.Link.Back()
	return nil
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
