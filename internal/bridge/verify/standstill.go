package verify

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/standstill"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// watchBridges returns the watch for one wait. It asks the bridge that p runs in this process, and the one at http.listen. p may be nil.
// table is the outbox whose rows are awaited, or empty.
func (v *Verifier) watchBridges(p *publisher, table string) *standstill.Watch {
	cfg := v.Source.Config
	bridges := func(ctx context.Context) (all []slotmonitor.Bridge) {
		if v.inBridge { // it waits as long as its sessions do, which report their own problems
			return nil
		}
		if p != nil && p.own != nil {
			all = append(all, p.own.relay.Status())
		}
		if answer, err := bridgestatus.AskConfigured(ctx, cfg, cfg.HTTP.Listen); err == nil {
			all = append(all, answer.Bridge)
		}
		return all
	}
	return &standstill.Watch{Log: v.Source.Log, Grace: cfg.HTTP.ReadyGrace, Bridges: bridges, Table: table, Elsewhere: !v.inBridge}
}
