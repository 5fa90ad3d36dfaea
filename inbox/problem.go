package inbox

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const notRunning = "not running"

// condition is what an instance last found out about itself.
type condition struct {
	// problem is empty if the instance worked, or stood by.
	problem string
	at      time.Time
}

func (c *Consumer) setProblem(text string) { c.stats.condition.Store(&condition{text, time.Now()}) }

// clearProblem records a step of work, or of standing by. A new attempt is none.
func (c *Consumer) clearProblem() { c.setProblem("") }

// problem returns Stats.Problem.
func (c *Consumer) problem() string {
	switch last := c.stats.condition.Load(); {
	case last == nil:
		return notRunning
	case c.stats.disconnected.Load():
		return "NATS is not connected"
	case last.problem == "" && time.Since(last.at) > 2*c.expiry:
		return "waiting for PostgreSQL or NATS"
	default:
		return last.problem
	}
}

// triesAgain reports whether another session will follow one that ends now.
func triesAgain(ctx context.Context, js jetstream.JetStream) bool {
	return !ended(ctx) && !js.Conn().IsClosed()
}

// watchConnection returns an error when the NATS connection is closed for good, or nil when ctx ends. A standby sends nothing, so no
// request would fail. It polls, because the connection's callbacks belong to the application.
func (c *Consumer) watchConnection(ctx context.Context) error {
	defer c.stats.disconnected.Store(false)
	conn := c.js.Conn()
	for !conn.IsClosed() {
		c.stats.disconnected.Store(!conn.IsConnected())
		if !wait(ctx, c.standby) {
			return nil
		}
	}
	err := nats.ErrConnectionClosed
	if last := conn.LastError(); last != nil {
		err = fmt.Errorf("%w (its last error: %w)", err, last)
	}
	return &configError{err, "start again with a new connection; with nats.MaxReconnects(-1) it outlasts an outage"}
}
