// Package monitor is tidegate monitor. It watches the slots and the bridge, serves their state over HTTP, and alerts.
package monitor

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// NewAlerter returns the alerter that the keys of monitor configure.
func NewAlerter(cfg *config.Config, log *slog.Logger) *alert.Alerter {
	return alert.New(alert.Options{
		NotifyURL: cfg.Monitor.NotifyURL, PingURL: cfg.Monitor.PingURL,
		About: "source " + cfg.Source.Name, Details: "tidegate status", Log: log,
	})
}

// Serve watches and serves the results until ctx ends, or until PostgreSQL has refused the login for too long.
func Serve(ctx context.Context, cfg *config.Config, o slotmonitor.Options, listen string) error {
	registry := health.NewRegistry()
	registry.MustRegister(health.ConnectionFaults(cfg.ConnectionFaults))
	w, err := newWatcher(cfg, o, newLastSeen(registry, o))
	if err != nil {
		return err
	}

	server, err := health.Listen(listen, w.alerter.Routes(health.Routes(registry, w.last.health, w.last.status)))
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "choose another address with --monitor-listen"}
	}
	o.Log.Info("monitoring replication slots", "address", server.Addr(), "interval", o.Interval.String(),
		"posts", cfg.Monitor.NotifyURL != "", "pings", cfg.Monitor.PingURL != "")

	ctx, stop := context.WithCancel(ctx)
	var refusal error
	var running sync.WaitGroup
	running.Go(func() { w.alerter.Run(ctx) })
	running.Go(func() {
		defer stop()
		refusal = w.watchUntilRefused(ctx)
	})

	err = server.Serve(ctx)
	stop()
	running.Wait()
	if refusal != nil {
		return refusal
	}
	return err
}

// lingerFor is how long a monitor with a chat goes on if its login has never worked. It stores nothing, so each start posts again.
const lingerFor = 15 * time.Minute

// watchUntilRefused returns nil when ctx ends. If the login stays refused, it tells the chat, and returns that error.
// With a chat and a login that has never worked, it first keeps trying for lingerFor.
func (w *watcher) watchUntilRefused(ctx context.Context) error {
	for began := time.Now(); ; {
		refusal := w.config.Supervise(ctx, w.watch)
		if refusal == nil {
			return nil
		}

		lingers := w.config.Monitor.NotifyURL != "" && w.last.metrics.ReadAt().IsZero()
		if !lingers || time.Since(began) > lingerFor {
			w.alerter.PostLast(ctx, condition.LoginRefused())
			return refusal
		}
	}
}
