package doctor

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// refusalOfBridge returns which subject NATS refuses the running bridge of this source, or "". If the server does not tell the permissions,
// only a bridge finds that out, by publishing.
func refusalOfBridge(ctx context.Context, cfg *config.Config) string {
	running, err := bridgestatus.Ask(ctx, cfg.HTTP.Listen)
	if err != nil || running.Bridge.Source != cfg.Source.Name {
		return ""
	}
	for _, p := range running.Bridge.Problems {
		if p.What == health.ProblemPermission {
			return p.Why
		}
	}
	return ""
}
