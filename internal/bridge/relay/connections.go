package relay

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/slot"
)

// CommandConnections returns how many connections the bridge of a command keeps at most, including those for replication.
func CommandConnections(cfg *config.Config) int {
	n := 3 // replication, the check of the publication, and the reading of requested rows
	if cfg.Polls() {
		n = 1
	}
	if slices.ContainsFunc(cfg.Outboxes, func(o config.Outbox) bool { return o.Kind == "feature" }) {
		n++
	}
	if len(cfg.Tables) > 0 {
		n += 3 // their check, their copy, and their geometries
	}
	return n
}

// watchShutdown is slot.Watch, but gives its connection up if a command finds none free. A shutdown of PostgreSQL then waits until the
// session has confirmed what it has received, or has failed.
func watchShutdown(ctx context.Context, c slot.Config, onShutdown func()) error {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		select {
		case <-login.Crowded(ctx):
			stop()
		case <-watching.Done():
		}
	}()
	if err := slot.Watch(watching, c, onShutdown); watching.Err() == nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
