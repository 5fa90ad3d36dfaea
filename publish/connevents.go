package publish

import (
	"context"
	"errors"
	"net"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
)

func (c *Conn) onDisconnect(h Hooks) nats.ConnErrHandler {
	return func(_ *nats.Conn, err error) {
		c.outage.begin()
		if !c.isClosed() {
			c.log.Warn("nats connection lost", "error", err)
		}
		c.setDown()
		if h.Disconnected != nil {
			h.Disconnected(err)
		}
	}
}

func (c *Conn) onReconnect(h Hooks) nats.ConnHandler {
	return func(nc *nats.Conn) {
		c.setUp()
		c.log.Info("nats connection restored", "server", nc.ConnectedServerName())
		if h.Reconnected != nil {
			h.Reconnected()
		}
	}
}

// onError handles the errors that the client reports asynchronously. Only a missing permission reaches Hooks.Refused, and not one for an
// optional request.
func (c *Conn) onError(h Hooks) nats.ErrHandler {
	return func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if c.isClosed() && errors.Is(err, net.ErrClosed) { // the last subscriptions end with the connection
			return
		}
		if c.optionalDenied(err) {
			return
		}
		defer c.reconnectWithNewCreds(err)
		c.log.Warn("nats reported an error", "error", err)
		if errors.Is(err, nats.ErrPermissionViolation) && h.Refused != nil {
			h.Refused(&RefusedError{Doing: "use NATS", Err: err, Fix: natsuser.BridgeIsRefused})
		}
	}
}

func (c *Conn) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

func (c *Conn) setUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.denied.Clear()
	c.up, c.down = context.WithCancelCause(context.Background())
}

func (c *Conn) setDown() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down(nats.ErrDisconnected)
}

// connected returns a context that also ends when the connection is lost, because answers are then lost too. context.Cause returns why it
// ended.
func (c *Conn) connected(ctx context.Context) (context.Context, context.CancelFunc) {
	c.mu.Lock()
	up := c.up
	c.mu.Unlock()
	ctx, lost := context.WithCancelCause(ctx)
	stop := context.AfterFunc(up, func() { lost(context.Cause(up)) })
	return ctx, func() {
		stop()
		lost(nil)
	}
}

// bounded returns a context for one request: it is connected, and ends after callTimeout.
func (c *Conn) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, end := c.connected(ctx)
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	return ctx, func() {
		cancel()
		end()
	}
}

// causeOf returns why ctx ended, if err is an error and ctx has ended. Otherwise it returns err.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// onClosed reports a connection that the client closed by itself. It does so when a server refuses the same credentials twice.
func (c *Conn) onClosed(h Hooks) nats.ConnHandler {
	return func(nc *nats.Conn) {
		c.mu.Lock()
		ours := c.closed
		c.mu.Unlock()
		if ours || h.Refused == nil {
			return
		}
		err := nc.LastError()
		if err == nil {
			err = nats.ErrConnectionClosed
		}
		h.Refused(&RefusedError{Doing: "reconnect to NATS", Err: err, Fix: Explain(err)})
	}
}
