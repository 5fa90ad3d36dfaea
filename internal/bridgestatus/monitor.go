package bridgestatus

import (
	"context"
	"log/slog"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// MonitorOptions returns the options for monitoring the configured slot. The bridge uses them, and so do commands that run
// without one.
func MonitorOptions(cfg *config.Config, log *slog.Logger) slotmonitor.Options {
	m := cfg.Monitor
	at := source.SlotConfig(cfg, log)
	o := slotmonitor.Options{
		Log:     log,
		Connect: func(ctx context.Context) (*pgx.Conn, error) { return source.ConnectPrimary(ctx, at, "guard") },
		Slot:    cfg.Slot.Name, Publication: cfg.Slot.Publication, Interval: m.Interval,
		Limits: slotmonitor.Limits{
			Warn:     slotmonitor.Bound{Used: m.Warn.Used, ETA: m.Warn.ETA, Age: m.Warn.Age},
			Critical: slotmonitor.Bound{Used: m.Critical.Used, ETA: m.Critical.ETA, Age: m.Critical.Age, Inactive: m.Critical.Inactive},
			WALLimit: m.WALLimit,
		},
	}
	for i := range cfg.Outboxes {
		o.Outboxes = append(o.Outboxes, source.SpecOf(cfg, &cfg.Outboxes[i]))
	}
	return o
}
