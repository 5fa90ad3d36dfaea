package console

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// link is the connection to NATS that all requests share.
type link struct {
	src  *source.Source
	mu   sync.Mutex
	conn *publish.Conn
	err  error // of the last attempt to connect
	at   time.Time
}

const (
	dialTimeout = 3 * time.Second
	dialAgain   = time.Second
)

// get returns the shared connection, which the caller must not close. If it is not connected, get closes it, even while other requests use it, and
// connects again, so that its error names the cause. A failure is repeated for dialAgain without a new attempt.
func (l *link) get(ctx context.Context) (*publish.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil && l.conn.Connected() {
		return l.conn, nil
	}
	if l.conn != nil {
		l.conn.Close()
		l.conn, l.err = nil, nil
	}
	if l.err != nil && time.Since(l.at) < dialAgain {
		return nil, l.err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := l.src.DialNATS(ctx, publish.Hooks{})
	if !errors.Is(err, context.Canceled) { // which says nothing about NATS to other requests
		l.conn, l.err, l.at = conn, err, time.Now()
	}
	return conn, err
}

// answering returns the connection if the server answers on it. One to a silent server stays open for a long time.
func (l *link) answering(ctx context.Context) (*publish.Conn, error) {
	conn, err := l.get(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if err := conn.JetStream().Conn().FlushWithContext(ctx); err != nil {
		return nil, natsfault.Mark(fmt.Errorf("NATS does not answer: %w", err), natsfault.NoAnswer)
	}
	return conn, nil
}

func (l *link) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil {
		l.conn.Close()
		l.conn = nil
	}
}
