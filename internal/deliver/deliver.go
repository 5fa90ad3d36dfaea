// Package deliver posts the events of an inbox to an application, for tidegate deliver and examples/http.
//
// It promises that 2xx means done, that no answer drops an event, that a failing event delays only its aggregate, and that an outage
// of the application uses up no attempts. The inbox keeps the order and the state. This package decides when an event is sent (gate.go,
// pace.go), whether the application is up (probe.go), and what an answer says about its event (judge.go).
package deliver

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
)

// Connections is how many connections to PostgreSQL a Delivery uses at most. None of them is busy during a request.
const Connections = 4

// Delivery is one instance of a consumer.
type Delivery struct {
	// Consumer has the numbers. Run it only through the Delivery.
	Consumer *inbox.Consumer

	log    *slog.Logger
	app    *Application
	health *health
	gate   *gate
	judge  *judge
	// solo is full while an event is sent that has broken a request before.
	solo chan struct{}
	// breaks counts the requests that have broken off.
	breaks atomic.Int64
	full   atomic.Bool
}

// New returns a Delivery, which connects when Run is called. cfg.Logger must be set, and cfg.Workers is ignored.
func New(js jetstream.JetStream, pool *pgxpool.Pool, app *Application, cfg inbox.Config) (*Delivery, error) {
	app.pages.log = cfg.Logger.With("consumer", cfg.Name)
	cfg.Workers = 0
	consumer, err := inbox.New(js, inbox.Pgx(pool, nil), cfg)
	if err != nil {
		return nil, err
	}

	h := newHealth(app.probe, app.hasHealthPath)
	return &Delivery{
		Consumer: consumer, log: app.pages.log, app: app,
		health: h, gate: newGate(app.workers, h), judge: newJudge(), solo: make(chan struct{}, 1),
	}, nil
}

// Run delivers events until ctx ends, and then completes the requests that are under way. Its errors are those of inbox.Consumer.Run.
func (d *Delivery) Run(ctx context.Context) error {
	watching, stop := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	watchers.Go(func() { d.health.watch(watching) })
	watchers.Go(func() { d.logWaits(watching) })

	err := d.Consumer.Run(receiver.With(ctx, d))
	stop()
	watchers.Wait()
	return err
}

// Workers returns how many requests are made at a time.
func (d *Delivery) Workers() int { return d.app.workers }

// SetFull records whether the inbox has stopped reading.
func (d *Delivery) SetFull(full bool) { d.full.Store(full) }

// Full reports whether the inbox has stopped reading, because too many events are parked.
func (d *Delivery) Full() bool { return d.full.Load() && d.Consumer.Stats().Active }

// offerAfter is how long the application must be down before another instance may try. A shorter outage is probably a restart.
const offerAfter = 5 * time.Second

// Unable reports whether another instance should take over.
func (d *Delivery) Unable() bool {
	outage := d.health.state().outage
	return outage.Cause != "" && time.Since(outage.Since) > offerAfter
}

// Waiting returns why all events wait for the application.
func (d *Delivery) Waiting() receiver.Wait {
	if outage := d.health.state().outage; outage.Cause != "" && d.gate.inDemand() {
		return outage
	}
	return d.gate.refusals()
}

// logWaits logs the beginning and the end of each wait, and reminds of it every minute. It also says when the rate is lowered.
func (d *Delivery) logWaits(ctx context.Context) {
	var logged receiver.Wait
	var loggedAt, slowedAt time.Time
	for sleep(ctx, time.Second) {
		w := d.Waiting()
		lasts := w.Cause != "" && time.Since(w.Since) >= time.Second
		switch {
		case lasts && (w.Cause != logged.Cause || time.Since(loggedAt) > time.Minute):
			d.log.Warn("waiting for the application", "reason", w.Reason)
			logged, loggedAt = w, time.Now()
		case w.Cause == "" && logged.Cause != "":
			d.log.Info("no longer waiting for the application")
			logged = w
		}

		if reason := d.gate.slowedBy(); reason != "" && w.Cause == "" && time.Since(slowedAt) > time.Minute {
			d.log.Info("sending more slowly", "reason", reason)
			slowedAt = time.Now()
		}
	}
}

// Schema is the SQL that creates the tables of a Delivery.
var Schema = inbox.Schema + "\n-- Why tidegate deliver waits for its application. It also works without this column.\n" + receiver.AddWaitingSQL + ";\n"

// CreateTables runs Schema. If the tables exist but the optional column cannot be added now, it only logs that.
func CreateTables(ctx context.Context, pool *pgxpool.Pool, log *slog.Logger) error {
	if _, err := pool.Exec(ctx, inbox.Schema); err != nil {
		return fmt.Errorf("create the inbox's tables: %w", err)
	}

	var exists bool
	if err := pool.QueryRow(ctx, "SELECT "+receiver.HasWaitingSQL).Scan(&exists); err != nil || exists {
		return err
	}
	// Running consumers queue behind this lock, so it must not wait for long.
	if _, err := pool.Exec(ctx, "SET LOCAL lock_timeout = '1s'; "+receiver.AddWaitingSQL); err != nil {
		log.Info("tidegate consumers will not show why events wait", "error", err, "hint", "as the tables' owner, run: "+receiver.AddWaitingSQL)
	}
	return nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool { return retry.Sleep(ctx, d) == nil }
