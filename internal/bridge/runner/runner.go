// Package runner is where tidegate run and the public package bridge begin. It puts a bridge together: package relay publishes, and package
// verify, which needs relays of its own, finishes its replays.
package runner

import (
	"context"
	"log/slog"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// NewBridge returns the bridge for a configuration. Its method Run starts it.
func NewBridge(cfg *config.Config, log *slog.Logger) (*relay.Relay, error) {
	b, err := relay.New(cfg, log)
	if err != nil {
		return nil, err
	}
	b.FinishReplay = func(ctx context.Context) error { return verify.FinishInBridge(ctx, cfg, log, 0) }
	return b, nil
}
