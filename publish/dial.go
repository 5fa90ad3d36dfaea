package publish

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/rawio"
)

// dialer opens connections whose writes must pass the fence, and fail when they make no progress, however large the message is.
type dialer struct {
	open  func(network, address string) (net.Conn, error)
	stall time.Duration
	// fence is Config.Fence, and may be nil.
	fence func() error

	mu sync.Mutex
	// conn is the newest connection.
	conn    net.Conn
	severed bool
}

func newDialer(timeout, stall time.Duration, fence func() error) *dialer {
	tcp := &net.Dialer{Timeout: timeout, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}}
	return &dialer{open: tcp.Dial, stall: stall, fence: fence}
}

// Dial implements nats.CustomDialer.
func (d *dialer) Dial(network, address string) (net.Conn, error) {
	conn, err := d.open(network, address)
	if err != nil {
		return nil, err
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		// When the connection or the process ends, the kernel must discard undelivered data. By default it retries for minutes, and
		// would deliver messages that this or another instance has sent again in the meantime.
		if err := tcp.SetLinger(0); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.severed {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	d.conn = &guarded{Conn: rawio.Wrap(conn), limit: d.stall, fence: d.fence}
	return d.conn, nil
}

// drop closes the socket. The client cannot do that itself, because it holds its lock while a write to a hanging peer blocks.
func (d *dialer) drop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.conn != nil {
		_ = d.conn.Close()
	}
}

// sever closes the socket and refuses all further connections.
func (d *dialer) sever() {
	d.mu.Lock()
	d.severed = true
	d.mu.Unlock()
	d.drop()
}

// guarded is a connection whose writes fail if the peer does not accept a piece of them within limit, because it hangs or is gone.
// The limit applies to each piece, so a slow link can still transfer a large message. Nothing is written once the fence returns an
// error. The fence is here because the client buffers messages after they are published: only at the socket can they be stopped.
type guarded struct {
	net.Conn
	limit time.Duration
	fence func() error
	// refusal is the fence's error, once that has closed the connection.
	refusal atomic.Pointer[error]
}

// Read fails with the fence's error if that has closed the connection, so that the client reports the real cause.
func (g *guarded) Read(p []byte) (int, error) {
	n, err := g.Conn.Read(p)
	if refusal := g.refusal.Load(); err != nil && refusal != nil {
		err = *refusal
	}
	return n, err
}

const (
	// pieceSize is how many bytes the peer must accept within the limit. The slowest usable link transfers 16 KiB in 4 s.
	pieceSize = 16 << 10
	// gulpSize is how many bytes are offered at once to a peer that keeps up, because each write costs both sides much time.
	gulpSize = 64 << 10
)

// Write offers p in parts of gulpSize, each with a short deadline. Missing that is no error: the rest of p then goes in parts of pieceSize,
// each with the full limit. The fence is asked before every part, so a prefix of p may be written when it refuses.
func (g *guarded) Write(p []byte) (written int, err error) {
	for most := gulpSize; ; {
		if g.fence != nil {
			if refusal := g.fence(); refusal != nil {
				// The client drops p, and would go on using the connection. If p had a subscription, no reply would ever arrive
				// for it. Closing makes the client reconnect, and subscribe again.
				g.refusal.Store(new(refusal))
				_ = g.Close()
				return written, refusal
			}
		}
		size := min(len(p), most)
		limit := g.limit
		if size > pieceSize {
			limit /= 16
		}
		if err := g.SetWriteDeadline(time.Now().Add(limit)); err != nil {
			return written, err
		}
		n, err := g.Conn.Write(p[:size])
		if size > pieceSize && errors.Is(err, os.ErrDeadlineExceeded) {
			most = pieceSize
			err = nil
		}
		written += n
		p = p[n:]
		if err != nil || len(p) == 0 {
			return written, err
		}
	}
}
