package service

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// finishReplays compares the rows that a replay has not, and closes its gap, if that is owed and events flow, until ctx ends.
// A failure affects nothing else. An attempt may read every row, so the pauses between failed ones grow long.
func (s *Service) finishReplays(ctx context.Context) {
	r := s.Resources
	backoff := retry.Backoff{First: time.Second, Max: time.Hour, Factor: 4}
	pause := backoff.First
	for retry.Sleep(ctx, pause) == nil {
		if !r.OwesComparison.Load() || !s.isPublishing() || r.Copying.Load() {
			continue
		}
		err := verify.FinishInBridge(ctx, s.config, s.log, s.replayRate)
		if err == nil || ctx.Err() != nil {
			pause = backoff.First
			continue
		}
		pause = backoff.Next(pause)
		s.log.Warn("cannot compare the older rows after the replay; retrying", "error", err, "hint", exitcode.Hint(err), "retry_in", pause.String())
	}
}
