package status

import (
	"context"
	"log/slog"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const captureTimeout = 3 * time.Second

// addCaptures adds the captures that have ended or fail. If this process cannot read them, the bridge's own report has to do.
func (s *Summary) addCaptures(ctx context.Context, cfg *config.Config) {
	ctx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()

	err := s.readCaptures(ctx, cfg)
	if err != nil && (ctx.Err() != nil || pgsession.IsLockTimeout(err)) {
		s.Facts.CapturesUnknown = err.Error()
	}
}

func (s *Summary) readCaptures(ctx context.Context, cfg *config.Config) error {
	db, err := source.ConnectPrimary(ctx, source.SlotConfig(cfg, slog.New(slog.DiscardHandler)), "capture")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, db)

	faults, err := capture.Faults(ctx, db, source.Layers(cfg))
	if err != nil {
		return err
	}
	for _, f := range faults {
		s.Facts.Captures = append(s.Facts.Captures, f.Table+": "+f.Why)
	}
	return nil
}
