package demo

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// awaitVerified returns the bridge's own evidence once it covers a number of rows, or the evidence so far after a while. It is nil with polling.
func (r *running) awaitVerified(ctx context.Context, rows int) []records.Verification {
	if r.cfg.Polls() {
		return nil
	}
	began := time.Now()
	for {
		outboxes := status.Read(ctx, r.cfg, r.cfg.HTTP.Listen).Verified
		var found int64
		for _, o := range outboxes {
			found += o.Rows
		}
		if found >= int64(rows) || time.Since(began) > arrivalTimeout {
			return outboxes
		}
		if retry.Sleep(ctx, r.cfg.Slot.VerifyInterval/4) != nil {
			return outboxes
		}
	}
}
