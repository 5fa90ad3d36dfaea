package status

import (
	"context"
	"log/slog"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// addObstacles adds the locks on outboxes, and the captures that have ended or fail. If this process cannot read them, the bridge's own report has
// to do.
func (s *Summary) addObstacles(ctx context.Context, cfg *config.Config) {
	ctx, cfg, cancel := cfg.WhileAnswered(ctx, silenceLimit)
	defer cancel()

	db, err := source.ConnectPrimary(ctx, source.SlotConfig(cfg, slog.New(slog.DiscardHandler)), "capture")
	if err == nil {
		defer source.CloseSQL(ctx, db)
		s.readLocks(ctx, db, cfg)
		err = s.readCaptures(ctx, db, cfg)
	}
	if err != nil && (ctx.Err() != nil || pgsession.IsLockTimeout(err)) {
		s.Facts.CapturesUnknown = err.Error()
	}
}

// readLocks sets Facts.Locks, so that later reads need not wait for each locked outbox in turn. Only polling writes to an outbox.
func (s *Summary) readLocks(ctx context.Context, db *pgx.Conn, cfg *config.Config) {
	var tables []string
	for _, o := range cfg.Outboxes {
		tables = append(tables, o.Table)
	}
	s.Facts.Locks, _ = pgsession.LastingLocks(ctx, db, tables, cfg.Polls(), cfg.Waits.Lock) // after an error, a statement that waits still names its lock
}

func (s *Summary) readCaptures(ctx context.Context, db *pgx.Conn, cfg *config.Config) error {
	faults, err := capture.Faults(ctx, db, source.Layers(cfg))
	if err != nil {
		return err
	}
	for _, f := range faults {
		s.Facts.Captures = append(s.Facts.Captures, f.Table+": "+f.Why)
	}
	return nil
}
