package pipeline

import (
	"context"
	"errors"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// lastDriftCheck bounds the last drift check of a session that is stopped.
const lastDriftCheck = time.Second

// explainDrift adds the rows at risk to a drift error from the replication stream.
func (s *Session) explainDrift(err error) error {
	var received decoder.LSN
	if s.replication != nil {
		received = s.replication.Progress().Received
	}
	return s.o.Postgres.Drift.Explain(err, received, s.o.PreviousEnd)
}

// watchDrift checks for drift during the session, and ends the session if there is any. It checks while WAL arrives, and while
// reading is paused, when WAL may grow unnoticed. An idle server is not queried. The session also ends once the next one can read
// the features' publication. It ends with ErrTablesChanged once the slot has reached Options.RestartAfter.
func (s *Session) watchDrift(work context.Context) error {
	due := func() (bool, error) {
		if s.canReadFeatures() {
			return false, errorpolicy.ErrSlotPassed
		}
		if s.needsNewWalsender() {
			s.Log.Info("reconnecting, so that PostgreSQL sends the rows of an attached partition")
			return false, ErrTablesChanged
		}
		_, commitWaits := s.transformer.visibility.waiting() // it must not come to wait for the bridge
		return s.unverified() || commitWaits, nil
	}
	return s.o.Postgres.Drift.Watch(work, due, func(err error) {
		if err == nil {
			s.health().Clear(health.ProblemDrift)
			return
		}
		s.health().ReportCause(health.ProblemDrift, "drift check failed, so nothing is confirmed: "+err.Error(), errorpolicy.Cause(err))
	})
}

// needsNewWalsender reports whether the slot has reached Options.RestartAfter.
func (s *Session) needsNewWalsender() bool {
	if s.o.RestartAfter == nil {
		return false
	}
	lsn := s.o.RestartAfter()
	return lsn != 0 && s.replication.Progress().Confirmed >= lsn
}

// unverified reports whether there may be WAL after the last successful drift check.
func (s *Session) unverified() bool {
	return s.replication.Progress().Received > s.o.Postgres.Drift.SafeLSN() || s.receiver.Full()
}

// checkDriftLast checks for drift once more, so that a session that is stopped can confirm everything that it has finished. After
// other errors it does nothing: a PostgreSQL that shuts down accepts no queries. It returns only drift. A check that merely fails does no
// harm, because nothing beyond the last good check is confirmed.
func (s *Session) checkDriftLast(why error) error {
	if !errors.Is(why, context.Canceled) || s.replication.Progress().Received <= s.o.Postgres.Drift.SafeLSN() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lastDriftCheck)
	defer cancel()
	if err := s.o.Postgres.Drift.Check(ctx); errorpolicy.IsDrift(err) {
		return err
	}
	return nil
}
