package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// retrySessions runs sessions one after another until ctx ends, an error is permanent, or a replay that is not to go on streaming has ended. It
// then closes the connection to NATS.
func (b *Relay) retrySessions(ctx context.Context) error {
	defer b.Resources.Close()
	backoff := retry.Backoff{First: retryMin, Max: retryMax}
	delay := backoff.First
	var policy errorpolicy.Policy
	for {
		attemptedAt := time.Now()
		drops := b.link.State().Drops
		err := b.start(ctx)
		if ctx.Err() != nil {
			return stopped(err)
		}

		b.postgresFault.Store(errorpolicy.PostgresFault(err))
		// Resources.Began and standBy set this flag. It is false if the attempt has failed before it published or stood by.
		wasRunning := b.began.Swap(false)
		if wasRunning && !b.isCommand() { // a command reports its errors at once
			policy.Running()
		}
		if b.health.WasReady() {
			policy.Ready()
		}

		if errors.Is(err, pipeline.ErrReplayed) {
			if b.replay.Missing == 0 {
				return nil
			}
			return errorpolicy.ToExit(b.replay.CountParked(ctx, b.Resources))
		}
		if startsAgainAtOnce(err) {
			delay = backoff.First
			continue
		}

		// If NATS has refused something, the session may only have seen a timeout. A loss or drift matters more than both.
		refused := b.link.State().Fatal
		// Read this before closeRefused: without a connection it is always false, and a lost one would be counted twice.
		disconnected := b.disconnectedSince(drops)
		if refused != nil && !errorpolicy.IsLost(err) && !errorpolicy.IsDrift(err) {
			err = errorpolicy.Closed(refused)
			b.closeRefused()
		}
		// The next start waits for the primary, and it reports or replays the gap that a lost slot leaves.
		slotJustLost := source.LostSlot(err) != nil && !errorpolicy.IsCoded(err)
		retryable := b.awaitsPromotion(err) || slotJustLost
		if fatal := policy.Fatal(err); fatal != nil && !retryable {
			return fatal
		}

		side, reason := errorpolicy.Reason(err)
		counted := side == string(errorpolicy.SideNATS) && disconnected // by the hook that dialNATS has set
		if wasRunning && !counted {
			b.metrics.Reconnects.WithLabelValues(side, reason).Inc()
		}
		if side == string(errorpolicy.SideNATS) && b.conn() == nil {
			b.link.Unreached(err)
		}

		if time.Since(attemptedAt) > retryReset {
			delay = backoff.First
		}
		b.reportRetry(err, delay)
		if retry.Sleep(ctx, retry.Jitter(delay, 50, 100)) != nil {
			return nil
		}
		delay = backoff.Next(delay)
	}
}

// startsAgainAtOnce reports whether a session has ended only to look at the servers anew, which is no failure.
func startsAgainAtOnce(err error) bool {
	if errors.Is(err, errStartAgain) {
		return true
	}
	setupChanged := errors.Is(err, inflight.ErrStreamChanged) || errors.Is(err, pipeline.ErrTablesChanged)
	return setupChanged && stopped(err) == nil
}

// reportRetry shows the error of a session in the health report and in the log.
func (b *Relay) reportRetry(err error, delay time.Duration) {
	if link := b.link.State(); b.conn() != nil && !link.Up {
		err = fmt.Errorf("%w (NATS: %s)", err, link.Why)
	}
	why := errorpolicy.Describe(err)
	if b.Resources.ReportDamage(err) { // that report has the key and the step
		why = kvrecord.Damage(err).Holds + " is damaged"
	}
	b.health.ReportCause(health.ProblemSession, why, errorpolicy.Cause(err))
	if errors.Is(err, errorpolicy.ErrWiped) || pgsession.IsStandby(err) {
		b.health.Disprove()
	}
	log := b.log
	if hint := errorpolicy.WaitingHint(err); hint != "" {
		log = log.With("hint", hint)
	}
	log.Warn("session failed; retrying", "error", err, "retry_in", delay.Round(time.Millisecond).String())
}

const (
	retryMin   = 50 * time.Millisecond
	retryMax   = 3 * time.Second
	retryReset = 10 * time.Second // a session that lasted this long resets the backoff
)

// stopped returns the result of a requested stop: nil, unless drift, a loss or another permanent error was found during the
// shutdown.
func stopped(err error) error {
	if errorpolicy.IsCoded(err) {
		return err
	}
	if errorpolicy.IsDrift(err) || errorpolicy.IsLost(err) {
		return errorpolicy.Fatal(err)
	}
	return nil
}
