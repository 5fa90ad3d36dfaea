package verify

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// LeaveOutDropped leaves the outboxes that were dropped out of all later work, and returns them. Nothing is known about their rows, and the
// caller must say so. Errors are *exitcode.Error.
func (v *Verifier) LeaveOutDropped(ctx context.Context) (dropped []string, err error) {
	defer func() { err = errorpolicy.ToExit(err) }()
	sql, err := v.Source.ConnectSQL(ctx, "verify")
	if err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, sql)
	if err := v.dialNATS(ctx); err != nil {
		return nil, err
	}
	if dropped, err = v.store().FindDropped(ctx, sql); err != nil {
		return nil, err
	}
	v.Source.LeaveOut(dropped)
	return dropped, nil
}

// ownConfig returns the configuration of a bridge in this process. A poller gets none of the dropped outboxes, because it would fail at
// them. A slot needs them, because it may still have their rows.
func (v *Verifier) ownConfig() *config.Config {
	cfg, remaining := v.Source.Config, v.Source.Remaining()
	if !v.Source.Polls() || len(remaining) == 0 || len(remaining) == len(cfg.Outboxes) {
		return cfg
	}
	own := cfg.With(cfg.Waits)
	own.Outboxes = slices.DeleteFunc(slices.Clone(cfg.Outboxes), func(o config.Outbox) bool { return !slices.Contains(remaining, o.Table) })
	return own
}
