package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// retrySessions runs sessions one after another until ctx ends, an error is permanent, or a replay that is not to go on streaming has ended. It
// then closes the connection to NATS.
func (r *Relay) retrySessions(ctx context.Context) error {
	res := r.Resources
	defer res.Close()
	backoff := retry.Backoff{First: retryMin, Max: retryMax}
	delay := backoff.First
	var policy errorpolicy.Policy
	for {
		attemptedAt := time.Now()
		drops := res.Link.State().Drops
		err := r.attempt(ctx)
		if ctx.Err() != nil {
			return stopped(err)
		}

		r.postgresFault.Store(errorpolicy.PostgresFault(err))
		// It is false if the attempt has failed before it published or stood by.
		wasRunning := res.HasRun.Swap(false)
		if wasRunning && !res.ForCommand { // a command reports its errors at once
			policy.Running()
		}
		// An instance that has read its slot waits for a permission, also if the lack of it was known first, and has kept it unready.
		awaitsGrant := !res.Source.Polls() && res.Health.Proven() && res.Health.Reported(health.ProblemPermission)
		if res.Health.WasReady() || awaitsGrant {
			policy.Ready()
		}

		if errors.Is(err, pipeline.ErrReplayed) {
			if r.withSlot.Replay.Result.Missing == 0 {
				return nil
			}
			return errorpolicy.ToExit(r.withSlot.Replay.Result.CountParked(ctx, res))
		}
		if startsAgainAtOnce(err) {
			delay = backoff.First
			continue
		}

		// If NATS has refused something, the session may only have seen a timeout. A loss or drift matters more than both.
		refused := res.Link.State().Fatal
		// Read this before CloseRefused: without a connection it is always false, and a lost one would be counted twice.
		disconnected := res.DisconnectedSince(drops)
		if refused != nil && !errorpolicy.IsLost(err) && !errorpolicy.IsDrift(err) {
			err = errorpolicy.Closed(refused)
			res.CloseRefused()
			res.Permissions.Refused(refused)
		}
		// The next start waits for the primary, and it reports or replays the gap that a lost slot leaves.
		slotJustLost := source.LostSlot(err) != nil && !errorpolicy.IsCoded(err)
		retryable := r.withSlot.AwaitsPromotion(err) || slotJustLost
		r.natsFault.Store(natsfault.Of(err))
		if fatal := policy.Fatal(err); fatal != nil && !retryable {
			return fatal
		}

		side, reason := errorpolicy.Reason(err)
		counted := side == string(errorpolicy.SideNATS) && disconnected // by the hook that DialNATS has set
		if wasRunning && !counted {
			res.Metrics.Reconnects.WithLabelValues(side, reason).Inc()
		}
		if side == string(errorpolicy.SideNATS) && res.Conn == nil {
			res.Link.Unreached(err)
		}

		if time.Since(attemptedAt) > retryReset {
			delay = backoff.First
		}
		if errors.Is(err, pgsession.ErrUnanswered) { // let a replica with a better way to PostgreSQL take the start lock first
			delay = backoff.Max
		}
		r.reportRetry(err, delay)
		if retry.Sleep(ctx, retry.Jitter(delay, 50, 100)) != nil {
			return nil
		}
		delay = backoff.Next(delay)
	}
}

// startsAgainAtOnce reports whether a session has ended only to look at the servers anew, which is no failure.
func startsAgainAtOnce(err error) bool {
	if errors.Is(err, instance.ErrStartAgain) {
		return true
	}
	setupChanged := errors.Is(err, inflight.ErrStreamChanged) || errors.Is(err, pipeline.ErrTablesChanged)
	return setupChanged && stopped(err) == nil
}

// reportRetry shows the error of a session in the health report and in the log.
func (r *Relay) reportRetry(err error, delay time.Duration) {
	res := r.Resources
	if link := res.Link.State(); res.Conn != nil && !link.Up {
		err = fmt.Errorf("%w (NATS: %s)", err, link.Why)
	}
	why := errorpolicy.Describe(res.Permissions.Conceal(err))
	if res.ReportDamage(err) { // that report has the key and the step
		why = kvrecord.Damage(err).Holds + " is damaged"
	}
	res.Health.ReportCause(health.ProblemSession, why, errorpolicy.Cause(err))
	if errors.Is(err, errorpolicy.ErrWiped) || pgsession.IsStandby(err) {
		res.Health.Disprove()
	}
	log := res.Log
	if hint := r.waitingHint(err); hint != "" {
		log = log.With("hint", hint)
	}
	log.Warn("session failed; retrying", "error", err, "retry_in", delay.Round(time.Millisecond).String())
}

// waitingHint is errorpolicy.WaitingHint. If NATS has only left a request unanswered, the link or a probe may know why.
func (r *Relay) waitingHint(err error) string {
	fault := r.Resources.JetStreamFault()
	if link := r.Resources.Link.State(); !link.Up {
		fault = link.Fault
	}

	side, _ := errorpolicy.Reason(err)
	own := natsfault.Of(err)
	isSilence := own == natsfault.NoAnswer || own == natsfault.Unanswered
	if side == errorpolicy.SideNATS && isSilence && fault != "" {
		return fault.Step()
	}
	return errorpolicy.WaitingHint(err)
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
