// Package service is tidegate run, and the public package bridge. It runs a relay, serves its metrics, health and status, and watches
// its slot, outboxes and consumers.
package service

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Service is a bridge that runs until it is stopped.
type Service struct {
	Resources *instance.Resources
	Relay     *relay.Relay
	// replayRate limits the rows a second with which a replay is finished. 0 is unlimited.
	replayRate float64

	// These are the parts of Resources that are never replaced.
	source  *source.Source
	config  *config.Config
	log     *slog.Logger
	health  *health.Health
	metrics *metrics.Metrics
	link    *liveness.Link

	// conn is the NATS connection of the last session. The watchers use it, because only the relay's goroutine may read Resources.Conn.
	conn atomic.Pointer[publish.Conn]

	lastReport slotReport
	unsent     unsentWatch
	selfCheck  selfCheck
}

// New returns the service for a configuration that config.Load has validated. Nothing is connected yet.
func New(cfg *config.Config, log *slog.Logger) (*Service, error) {
	r, err := relay.New(cfg, log)
	if err != nil {
		return nil, err
	}
	res := r.Resources
	s := &Service{Resources: res, Relay: r, source: res.Source, config: cfg, log: res.Log, health: res.Health, metrics: res.Metrics, link: res.Link}
	s.lastReport.rounds = newRounds()
	s.unsent.rounds = newRounds()

	r.Observe(s)
	r.OnBegan(func() { // the slot may have been reported as free or missing
		s.selfCheck.sessions.Add(1)
		s.conn.Store(res.Conn)
		s.lastReport.outdated()
		s.unsent.outdated()
	})
	return s, nil
}

// SetReplay has the service begin with a replay, as relay.Relay.SetReplay describes.
func (s *Service) SetReplay(o *oldrows.ReplayOptions) {
	s.Relay.SetReplay(o)
	s.replayRate = o.Rate
}

// Run is Publish, and serves Routes at http.listen. It also ends if the HTTP server fails.
func (s *Service) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	srv, err := health.Listen(s.config.HTTP.Listen, s.Routes(ctx))
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "if that is a bridge with a former configuration, stop it. Otherwise choose another address with http.listen"}
	}
	s.log.Info("serving metrics and health", "address", srv.Addr())
	served := make(chan error, 1)
	go func() {
		defer cancel() // a bridge that cannot be monitored any more stops, and Run returns the error
		served <- srv.Serve(ctx)
	}()
	err = s.Publish(ctx)
	cancel()
	return errors.Join(err, <-served)
}

// Routes returns the handler for metrics, health and status. A request for the status waits for fresh figures, until ctx ends.
func (s *Service) Routes(ctx context.Context) http.Handler {
	return health.Routes(s.metrics.Registry, s.health, func() any {
		var both sync.WaitGroup
		if !s.source.Polls() {
			both.Go(func() { s.lastReport.refresh(ctx) })
		}
		s.unsent.refresh(ctx)
		both.Wait()
		return s.Status()
	})
}

// Publish publishes, and watches the slot and the outboxes, until ctx ends or an error is permanent. After a clean stop it returns nil.
// Permanent errors are *exitcode.Error.
func (s *Service) Publish(ctx context.Context) error {
	s.shareSQL()
	defer s.source.Shared.Reset()

	jobs := []func(context.Context){s.watchJetStream, s.watchCaptures, s.watchUnsent, s.watchConsumers}
	if s.source.Polls() {
		jobs = append(jobs, s.showWaitingPoller)
	} else {
		jobs = append(jobs, s.watchSlot)
	}
	if s.source.VerifiesNewRows() {
		jobs = append(jobs, s.verifyNewRows)
	}
	if s.Relay.MayReplaceSlot() && !s.source.Polls() {
		jobs = append(jobs, s.finishReplays)
	}
	defer retry.InBackground(ctx, jobs...)()
	return s.Relay.RunSessions(ctx)
}
