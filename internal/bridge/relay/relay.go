// Package relay runs a bridge: it starts sessions of the pipeline, restarts them after failures, stands by while another instance
// holds the slot, and reports the status.
package relay

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Relay publishes the outboxes of one source.
type Relay struct {
	Resources    *instance.Resources
	Drift        *drift.Monitor
	TableWatcher *drift.TableWatcher
	// FinishReplay compares the rows that a replay has not, and closes its gap. If it is nil, the gap stays open for tidegate recover.
	FinishReplay func(context.Context) error

	// These are the parts of Resources that are never replaced.
	source  *source.Source
	config  *config.Config
	log     *slog.Logger
	health  *health.Health
	metrics *metrics.Metrics
	link    *liveness.Link
	guard   *owner.Guard

	lastReport slotReport
	unsent     unsentWatch
	selfCheck  selfCheck
	// retireConn keeps the present connection to NATS from updating link any longer.
	retireConn func()
	fitness    *fitness.Checker
	polled     poller.Streams
	// began is set if a session has begun to publish, or to stand by, since the last error.
	began atomic.Bool
	// postgresFault holds the errorpolicy.PostgresFault of the last session.
	postgresFault atomic.Value

	// replay is nil unless an operator has asked for a replay.
	replay *oldrows.ReplayOptions
	// replaySeenAt is when the replay that this instance stands by for last wrote its checkpoint.
	replaySeenAt time.Time
	// oneShot is set by RunOnce, which does not stand by for a replay.
	oneShot bool

	// refused notes when this process last found the source published from another server.
	refused owner.Contest
	// ownsSlot is set once NATS has shown that the slot is this source's. Another instance may hold it.
	ownsSlot bool
	// slotReader describes the process that was seen holding the slot while ownsSlot was not set.
	slotReader string

	// walsender has served the last session. It may still hold the slot after that session has ended.
	walsender slot.Walsender
	// sawPrimary is set if postgres.url has led to a primary before.
	sawPrimary bool
	// featuresFrom is an LSN at which the features' publication existed: see pipeline.Options.
	featuresFrom decoder.LSN
	// tablesAbsent is set if the last session met WAL that it cannot decode with the tables' publication.
	tablesAbsent bool
	// allAbsent is set if it had no publication at all to decode that WAL with: see pipeline.TablePlan.Skip.
	allAbsent bool
}

// New returns the relay for a configuration that config.Load has validated. Nothing is connected yet.
func New(cfg *config.Config, log *slog.Logger) (*Relay, error) {
	src, err := source.New(cfg, log)
	if err != nil {
		return nil, err
	}
	b := withResources(instance.NewResources(src))
	b.Drift = drift.New(src)
	b.TableWatcher = drift.NewTableWatcher(src)
	b.fitness = fitness.New(cfg, b.link)
	b.lastReport.rounds = newRounds()
	b.unsent.rounds = newRounds()
	b.Resources.Began = func() { // the slot may have been reported as free or missing
		b.began.Store(true)
		b.selfCheck.sessions.Add(1)
		b.unsent.conn.Store(b.conn())
		b.lastReport.outdated()
		b.unsent.outdated()
	}
	return b, nil
}

func withResources(r *instance.Resources) *Relay {
	return &Relay{Resources: r, source: r.Source, config: r.Config, log: r.Log, health: r.Health, metrics: r.Metrics, link: r.Link, guard: r.Guard}
}

// conn returns the connection to NATS. It is nil before dialNATS, and after closeRefused has closed it.
func (b *Relay) conn() *publish.Conn { return b.Resources.Conn }

func (b *Relay) records() records.Store { return records.Of(b.source, b.conn()) }

func (b *Relay) earlier() earlier.Search { return earlier.In(b.source, b.conn()) }

func (b *Relay) sourceName() string { return b.config.Source.Name }

func (b *Relay) slotName() string { return b.source.Slot.Slot }

// isCommand reports whether the relay works for an operator's command, and not as a service.
func (b *Relay) isCommand() bool { return b.oneShot || b.replay != nil }

// Run is Publish, and serves Routes at http.listen. It also ends if the HTTP server fails.
func (b *Relay) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	srv, err := health.Listen(b.config.HTTP.Listen, b.Routes(ctx))
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "choose another address with http.listen"}
	}
	b.log.Info("serving metrics and health", "address", srv.Addr())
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
	return health.Routes(b.metrics.Registry, b.health, func() any {
		var both sync.WaitGroup
		if !b.source.Polls() {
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
	if !b.source.Polls() {
		b.shareSQL()
		defer b.source.Shared.Reset(ctx)
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	if b.source.Polls() {
		watching.Go(func() { b.showWaitingPoller(ctx) })
	} else {
		watching.Go(func() { b.watchSlot(ctx) })
	}
	if b.verifies() {
		watching.Go(func() { b.verifyNewRows(ctx) })
	}
	if b.FinishReplay != nil && b.mayReplaceSlot() && !b.source.Polls() {
		watching.Go(func() { b.finishReplays(ctx) })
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
