package main

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/inbox"
)

const (
	minPause = 100 * time.Millisecond
	maxPause = 5 * time.Second
)

var errPaused = errors.New("paused until the application is up")

// pauser stops the consumer while the application is down. A handler cannot wait instead: the inbox parks its event after
// Config.Timeout, and its open transaction would hold back vacuum.
type pauser struct {
	app *application
	log *slog.Logger
	// paused is set from a call of pause until the consumer runs again.
	paused atomic.Bool

	mu   sync.Mutex
	stop context.CancelFunc
	// cause is why events wait. It outlasts a pause, until the application answers an event.
	cause reply
	// delay grows with each pause and probe of an outage.
	delay time.Duration
}

// admit is the pool's PrepareConn. The inbox parks the event of a handler that returns an error, on a connection from the pool. During
// a pause it gets none, so the event stays unfinished and is read again. The position is saved on a connection that the inbox has reserved.
func (p *pauser) admit(context.Context, *pgx.Conn) (bool, error) {
	if p.paused.Load() {
		return true, errPaused
	}
	return true, nil
}

// pause stops the consumer. It returns the error for the handler.
func (p *pauser) pause(cause reply) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stop()
	if !p.paused.Swap(true) {
		p.cause = cause
	}
	return errPaused
}

// recovered ends an outage, unless the consumer is paused.
func (p *pauser) recovered() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.paused.Load() || p.cause.reason == "" {
		return
	}
	p.cause, p.delay = reply{}, 0
	p.log.Info("no longer waiting for the application")
}

// waitingFor returns why events wait for the application, or "".
func (p *pauser) waitingFor() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cause.reason
}

// run runs the consumer, and again after each pause, until ctx ends or an operator has to act.
func (p *pauser) run(ctx context.Context, consumer *inbox.Consumer) error {
	for ctx.Err() == nil {
		if err := p.runOnce(ctx, consumer); err != nil {
			return err
		}
		p.awaitApplication(ctx)
	}
	return nil
}

func (p *pauser) runOnce(ctx context.Context, consumer *inbox.Consumer) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p.mu.Lock()
	p.stop = stop
	p.paused.Store(false)
	p.mu.Unlock()
	// An instance that stands by now sends no event that could end its outage.
	quiet := time.AfterFunc(p.app.timeout+3*probeTimeout, p.recovered)
	defer quiet.Stop()
	return consumer.Run(ctx)
}

// awaitApplication returns when the application answers a probe, or ctx ends.
func (p *pauser) awaitApplication(ctx context.Context) {
	for ctx.Err() == nil {
		p.mu.Lock()
		p.delay = min(max(2*p.delay, minPause), maxPause)
		delay, reason := max(p.delay, p.cause.retryAfter), p.cause.reason
		p.mu.Unlock()
		p.log.Warn("waiting for the application", "reason", reason, "retry_in", delay.String())
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
		probe := p.app.probe(ctx)
		if probe.alive() {
			return
		}
		p.mu.Lock()
		p.cause = probe
		p.mu.Unlock()
	}
}
