package console

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Limits on what clients can use of the process.
const (
	maxConnections = 128
	// maxPages leaves connections for the requests of the open pages.
	maxPages = maxConnections / 2
	// headerTimeout is how long a client may take to send the headers of a request, and arrivalTimeout how long for all of it. Neither limits the answer.
	headerTimeout  = 5 * time.Second
	arrivalTimeout = 10 * time.Second
	// exchangeTimeout is how long a request may take until the client has read the answer. A stream of events extends it with each message.
	exchangeTimeout = arrivalTimeout + requestTimeout + writeTimeout
	idleTimeout     = 2 * time.Minute
)

// connections limits the number of open connections. It is safe for concurrent use.
type connections struct {
	mu sync.Mutex
	// open has the oldest first.
	open []*connection
}

type connection struct {
	net.Conn
	// busy is set while a request with the token is answered.
	busy bool
}

type connectionKey struct{}

// accept adds a connection. If there are too many, it closes the oldest that is not busy, which may be the new one. So clients without the
// token neither lock an operator out, nor end the stream of an open page.
func (cs *connections) accept(ctx context.Context, conn net.Conn) context.Context {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	added := &connection{Conn: conn}
	cs.open = append(cs.open, added)
	if len(cs.open) > maxConnections {
		i := slices.IndexFunc(cs.open, func(c *connection) bool { return !c.busy })
		cs.open[i].Close()
		cs.open = slices.Delete(cs.open, i, i+1)
	}
	return context.WithValue(ctx, connectionKey{}, added)
}

// changed removes a connection that was closed.
func (cs *connections) changed(conn net.Conn, state http.ConnState) {
	if state != http.StateClosed {
		return
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.open = slices.DeleteFunc(cs.open, func(c *connection) bool { return c.Conn == conn })
}

// keep protects the connection of a request while next answers it.
func (cs *connections) keep(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cs.setBusy(r, true)
		defer cs.setBusy(r, false)
		next.ServeHTTP(w, r)
	})
}

func (cs *connections) setBusy(r *http.Request, busy bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c, ok := r.Context().Value(connectionKey{}).(*connection); ok {
		c.busy = busy
	}
}
