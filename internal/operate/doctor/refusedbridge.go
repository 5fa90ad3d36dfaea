package doctor

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// refusalOfBridge returns which subject NATS refuses the running bridge of this source, or "". If the server does not tell the permissions,
// only a bridge finds that out, by publishing.
func (f *Facts) refusalOfBridge(ctx context.Context) string {
	running, err := bridgestatus.Ask(ctx, f.config.HTTP.Listen)
	if err != nil || running.Bridge.Source != f.config.Source.Name {
		return ""
	}
	for _, p := range running.Bridge.Problems {
		if p.What == health.ProblemPermission {
			return p.Why
		}
	}
	return ""
}
