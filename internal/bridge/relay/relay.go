// Package relay runs a bridge: it starts sessions of the pipeline, restarts them after failures, stands by while another instance
// holds the slot, and reports the status.
package relay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Relay publishes the outboxes of one source.
type Relay struct {
	Resources    *instance.Resources
	Drift        *drift.Monitor
	TableWatcher *drift.TableWatcher

	lastReport slotReport
	unsent     unsentWatch
	selfCheck  selfCheck
	retireConn func() // see linkHooks
	fitness    *fitness.Checker
	polled     poller.Streams
	began      atomic.Bool // a session has begun to publish, or to stand by, since the last error

	replay       *oldrows.ReplayOptions // nil if this is not a replay
	replaySeenAt time.Time              // when the replay that this instance stands by for last wrote its checkpoint
	oneShot      bool                   // set for a command, which does not stand by for a replay

	refused    owner.Contest // the last time that this process has found the source published from another server
	hasHistory bool          // NATS has shown that the slot is this source's
	slotReader string        // that held the slot while it had none

	walsender    slot.Walsender // of the last session; it may still hold the slot after that session has ended
	sawPrimary   bool           // postgres.url has led to a primary before
	featuresFrom decoder.LSN    // an LSN at which the features' publication existed: see pipeline.Options
	tablesAbsent bool           // the slot is before WAL that it cannot decode with the tables' publication
	allAbsent    bool           // see pipeline.TablePlan.Skip
}

// New returns the relay for a configuration that config.Load has validated. Nothing is connected yet.
func New(cfg *config.Config, log *slog.Logger) (*Relay, error) {
	src, err := source.New(cfg, log)
	if err != nil {
		return nil, err
	}
	b := &Relay{Resources: instance.NewResources(src), Drift: drift.New(src), TableWatcher: drift.NewTableWatcher(src)}
	b.fitness = fitness.New(cfg, b.Resources.Link)
	b.lastReport.rounds, b.unsent.rounds = newRounds(), newRounds()
	b.Resources.Began = func() { // the slot may have been reported as free or missing
		b.began.Store(true)
		b.selfCheck.sessions.Add(1)
		b.unsent.conn.Store(b.Resources.Conn)
		b.lastReport.outdated()
		b.unsent.outdated()
	}
	return b, nil
}

// Run is Publish, and serves Routes at http.listen. It also ends if the HTTP server fails.
func (b *Relay) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	srv, err := health.Listen(b.Resources.Config.HTTP.Listen, b.Routes(ctx))
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "choose another address with http.listen"}
	}
	b.Resources.Log.Info("serving metrics and health", "address", srv.Addr())
	served := make(chan error, 1)
	go func() {
		defer cancel() // a bridge that cannot be monitored any more stops, and Run returns the error
		served <- srv.Serve(ctx)
	}()
	err = b.Publish(ctx)
	cancel()
	return errors.Join(err, <-served)
}

// Routes returns the handler for metrics, health and status. A request for the status waits for fresh figures, until ctx ends.
func (b *Relay) Routes(ctx context.Context) http.Handler {
	return health.Routes(b.Resources.Metrics.Registry, b.Resources.Health, func() any {
		var both sync.WaitGroup
		if !b.Resources.Source.Polls() {
			both.Go(func() { b.lastReport.refresh(ctx) })
		}
		b.unsent.refresh(ctx)
		both.Wait()
		return b.Status()
	})
}

// Publish publishes, and watches the slot and the outboxes, until ctx ends or an error is permanent. After a clean stop it returns nil.
// Permanent errors are *exitcode.Error.
func (b *Relay) Publish(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	if b.Resources.Source.Polls() {
		watching.Go(func() { b.showWaitingPoller(ctx) })
	} else {
		watching.Go(func() { b.watchSlot(ctx) })
	}
	if b.verifies() {
		watching.Go(func() { b.watchOwnWork(ctx) })
	}
	watching.Go(func() { b.watchCaptures(ctx) })
	watching.Go(func() { b.watchUnsent(ctx) })
	watching.Go(func() { b.watchConsumers(ctx) })
	return b.RunSessions(ctx)
}

// RunSessions is Publish without the watching.
func (b *Relay) RunSessions(ctx context.Context) error {
	beating, stop := context.WithCancel(context.WithoutCancel(ctx)) // stall detection goes on during the shutdown, which still sends messages
	var watching sync.WaitGroup
	watching.Go(func() { b.Resources.Stall.Watch(beating) })
	defer watching.Wait()
	defer stop()
	return b.retrySessions(ctx)
}

// RunOnce is RunSessions for a command: it fails if another instance is replaying, instead of standing by.
func (b *Relay) RunOnce(ctx context.Context) error {
	b.oneShot = true
	return b.RunSessions(ctx)
}

// retrySessions runs sessions one after another until ctx ends or an error is permanent.
func (b *Relay) retrySessions(ctx context.Context) error {
	defer b.Resources.Close()
	delay := retryMin
	var judge errorpolicy.Policy
	for {
		began := time.Now()
		err := b.start(ctx)
		if ctx.Err() != nil {
			return stopped(err)
		}
		if b.began.Swap(false) && !b.oneShot && b.replay == nil { // a command reports its errors at once
			judge.Running()
		}
		if b.Resources.Health.WasReady() {
			judge.Ready()
		}
		if errors.Is(err, pipeline.ErrReplayed) {
			if b.replay.Missing == 0 {
				return nil
			}
			return errorpolicy.ToExit(b.replay.CountParked(ctx, b.Resources))
		}
		if errors.Is(err, errStartAgain) || (errors.Is(err, instance.ErrStreamChanged) || errors.Is(err, pipeline.ErrTablesChanged)) && stopped(err) == nil {
			delay = retryMin
			continue
		}
		if refused := b.Resources.Link.State().Fatal; refused != nil && !errorpolicy.IsLost(err) && !errorpolicy.IsDrift(err) { // the session may only have seen a timeout
			err = errorpolicy.Closed(refused)
			b.closeRefused()
		}
		// The next start waits for the primary, and it reports or replays the gap that a lost slot leaves.
		retryable := b.awaitsPromotion(err) || source.LostSlot(err) != nil && !errorpolicy.IsCoded(err)
		if fatal := judge.Fatal(err); fatal != nil && !retryable {
			return fatal
		}
		side, reason := errorpolicy.Reason(err)
		b.Resources.Metrics.Reconnects.WithLabelValues(side, reason).Inc()
		if side == string(errorpolicy.SideNATS) && b.Resources.Conn == nil {
			b.Resources.Link.Unreached(err)
		}
		if time.Since(began) > retryReset {
			delay = retryMin
		}
		if link := b.Resources.Link.State(); b.Resources.Conn != nil && !link.Up {
			err = fmt.Errorf("%w (NATS: %s)", err, link.Why)
		}
		b.Resources.Health.Report(health.ProblemSession, errorpolicy.Describe(err))
		if errors.Is(err, errorpolicy.ErrWiped) {
			b.Resources.Health.Disprove()
		}
		log := b.Resources.Log
		if hint := errorpolicy.WaitingHint(err); hint != "" {
			log = log.With("hint", hint)
		}
		log.Warn("session failed; retrying", "error", err, "retry_in", delay.Round(time.Millisecond).String())
		if retry.Sleep(ctx, delay/2+rand.N(delay/2+1)) != nil {
			return nil
		}
		delay = min(delay*2, retryMax)
	}
}

const (
	retryMin   = 50 * time.Millisecond
	retryMax   = 3 * time.Second
	retryReset = 10 * time.Second // a session that lasted this long resets the backoff
)

// stopped returns the result of a requested stop: nil, unless drift, a loss or another permanent error was found during the
// shutdown.
func stopped(err error) error {
	if errorpolicy.IsCoded(err) {
		return err
	}
	if errorpolicy.IsDrift(err) || errorpolicy.IsLost(err) {
		return errorpolicy.Fatal(err)
	}
	return nil
}
