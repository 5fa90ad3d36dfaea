package deliver

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// Connections is how many connections to PostgreSQL a Delivery uses at most. None of them is busy during a request.
const Connections = 4

// Delivery is one instance of a consumer.
type Delivery struct {
	// Consumer has the numbers. Run it only through the Delivery.
	Consumer *inbox.Consumer

	*controller
	log  *slog.Logger
	app  *Application
	full atomic.Bool
}

// New returns a Delivery, which connects when Run is called. cfg.Logger must be set, and cfg.Workers is ignored.
func New(js jetstream.JetStream, pool *pgxpool.Pool, app *Application, cfg inbox.Config) (*Delivery, error) {
	cfg.Workers = 0
	consumer, err := inbox.New(js, inbox.Pgx(pool, nil), cfg)
	if err != nil {
		return nil, err
	}

	log := cfg.Logger.With("consumer", cfg.Name)
	return &Delivery{Consumer: consumer, controller: newController(app, app.options), log: log, app: app}, nil
}

// Run delivers events until ctx ends, and then completes the requests that are under way. Its errors are those of inbox.Consumer.Run.
func (d *Delivery) Run(ctx context.Context) error {
	defer retry.InBackground(ctx, d.watch, d.logWaits)()
	return d.Consumer.Run(receiver.With(ctx, d))
}

// Workers returns how many requests are made at a time.
func (d *Delivery) Workers() int { return d.app.options.Workers }

// SetFull records whether the inbox has stopped reading.
func (d *Delivery) SetFull(full bool) { d.full.Store(full) }

// Full reports whether the inbox has stopped reading, because too many events are parked.
func (d *Delivery) Full() bool { return d.full.Load() && d.Consumer.Stats().Active }

// logWaits logs the beginning and the end of each wait, and reminds of it every minute. It also says when the rate is lowered.
func (d *Delivery) logWaits(ctx context.Context) {
	var logged receiver.Wait
	var loggedAt, slowedAt time.Time
	for sleep(ctx, time.Second) {
		w := d.Waiting()
		lasts := w.Cause != "" && time.Since(w.Since) >= time.Second
		switch {
		case lasts && (w.Cause != logged.Cause || time.Since(loggedAt) > time.Minute):
			d.log.Warn("waiting for the application", "reason", w.Reason, "hint", "tidegate consumers shows the text of an answer")
			logged, loggedAt = w, time.Now()
		case w.Cause == "" && logged.Cause != "":
			d.log.Info("no longer waiting for the application")
			logged = w
		}

		if reason := d.slowedBy(); reason != "" && w.Cause == "" && time.Since(slowedAt) > time.Minute {
			d.log.Info("sending more slowly", "reason", reason, "window", d.Window())
			slowedAt = time.Now()
		}
	}
}

// Schema is the SQL that creates the tables of a Delivery.
var Schema = inbox.Schema + "\n-- Why tidegate deliver waits for its application. It also works without this column.\n" + receiver.AddWaitingSQL + ";\n"

// CreateTables runs Schema. If the tables exist but the optional column cannot be added now, it only logs that.
func CreateTables(ctx context.Context, pool *pgxpool.Pool, log *slog.Logger) error {
	if _, err := pool.Exec(ctx, inbox.Schema); err != nil {
		return fmt.Errorf("create the tables of tidegate_inbox: %w", err)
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
