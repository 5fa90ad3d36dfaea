package publish

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"

	"github.com/nats-io/nats.go"
)

func (c *Conn) onDisconnect(h Hooks) nats.ConnErrHandler {
	return func(_ *nats.Conn, err error) {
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

// bridgeIsRefused names the user to log in as, because more permissions for an operator or a consumer could let it publish events.
const bridgeIsRefused = "log in to NATS as the bridge's user (tidegate in tidegate init --nats). If that user lacks the permission, " +
	"grant it to the bridge's user alone; tidegate init --nats prints all permissions that it needs"

// onError handles the errors that the client reports asynchronously. Only a missing permission reaches Hooks.Refused, and not one for an
// optional request.
func (c *Conn) onError(h Hooks) nats.ErrHandler {
	return func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if c.isClosed() && errors.Is(err, net.ErrClosed) { // the last subscriptions end with the connection
			return
		}
		defer c.reconnectWithNewCreds(err)
		if c.optionalDenied(err) {
			return
		}
		c.log.Warn("nats reported an error", "error", err)
		if errors.Is(err, nats.ErrPermissionViolation) && h.Refused != nil {
			h.Refused(&RefusedError{Doing: "use NATS", Err: err, Fix: bridgeIsRefused})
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
		h.Refused(&RefusedError{Doing: "reconnect to NATS", Err: err, Fix: connectHint(err)})
	}
}

// connectHint returns what an operator can do about a failed connection, "" if nothing is known to help.
func connectHint(err error) string {
	var (
		unknownCA *tls.CertificateVerificationError
		hostname  x509.HostnameError
		record    tls.RecordHeaderError
		peer      *net.OpError
	)
	switch {
	case errors.As(err, &peer) && peer.Op == "remote error":
		return "the server rejected the TLS handshake; set nats.tls.cert and nats.tls.key to a certificate signed by the server's CA"
	case isAny(err, nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired):
		return "the server refused the credentials; check nats.user, nats.token, nats.nkey_file or nats.creds_file"
	case errors.Is(err, nats.ErrSecureConnWanted), errors.Is(err, nats.ErrSecureConnRequired):
		return "one side wants TLS and the other does not; set nats.tls.ca, or use a tls:// URL"
	case errors.As(err, &hostname):
		return "the server's certificate is for another name; use that name in nats.url"
	case errors.As(err, &unknownCA):
		return "the server's certificate is not trusted; set nats.tls.ca to the CA that signed it"
	case errors.As(err, &record):
		return "the server does not speak TLS from the first byte; unset nats.tls.first, or set handshake_first on the server"
	case isAtConnectionLimit(err):
		return "close other connections, or raise max_connections of the server or the account"
	case isAny(err, nats.ErrNoServers, nats.ErrTimeout):
		return "check that the server is running and that nats.url is correct"
	}
	if class, _ := classifyClient(err); class == Transient {
		return "check that the server is running and that nats.url is correct"
	}
	return ""
}
