package verify

import (
	"context"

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
