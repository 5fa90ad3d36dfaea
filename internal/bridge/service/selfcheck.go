package service

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// selfCheck is the state of continuous verification that no record holds.
type selfCheck struct {
	// sessions counts the sessions that have begun. A round stops waiting when there is a new one, because the server may be another.
	sessions atomic.Uint64
	// delay is what the present round has long been waiting for, or nil.
	delay atomic.Pointer[string]
	// failed holds the errors of the last round, by table.
	failed atomic.Pointer[map[string]error]
}

// longWait is how long a round lasts before the status says what it waits for.
const longWait = 10 * time.Second

var errSessionEnded = errors.New("the session has ended")

// verifyNewRows compares new rows with their streams, while this instance publishes and until ctx ends. A failure affects nothing else.
func (s *Service) verifyNewRows(ctx context.Context) {
	src, err := s.copySource()
	if err != nil {
		return
	}
	var warned time.Time
	for retry.Sleep(ctx, src.Config.Slot.VerifyInterval) == nil {
		if !s.isPublishing() {
			continue
		}
		round := selfcheck.Round{Source: src, NATS: s.conn.Load(), Tally: s.Resources.Tally}
		err := s.runRound(ctx, &round)
		if ctx.Err() != nil || errors.Is(err, errSessionEnded) || errors.Is(err, selfcheck.ErrReconnected) {
			continue
		}
		failed := map[string]error{}
		for _, o := range src.Kept() {
			table := o.Table.Name
			failed[table] = cmp.Or(round.Failed[table], err)
			if failed[table] != nil && time.Since(warned) > time.Hour {
				warned = time.Now()
				src.Log.Warn("cannot verify new rows; retrying", "table", table, "error", failed[table])
			}
		}
		s.selfCheck.failed.Store(&failed)
		s.unsent.outdated()
	}
}

func (s *Service) isPublishing() bool {
	h := s.health
	return s.conn.Load() != nil && h.Readiness().Role == health.RoleActive && !h.Reported(health.ProblemSession)
}

// runRound sets round.SQL and round.Waiting, and runs the round. A round that waits ends with errSessionEnded once this instance has stopped
// publishing, or has begun another session.
func (s *Service) runRound(ctx context.Context, round *selfcheck.Round) (err error) {
	session := s.selfCheck.sessions.Load()
	began := time.Now()
	defer s.selfCheck.delay.Store(nil)
	round.Waiting = func(reason string) error {
		if !s.isPublishing() || s.selfCheck.sessions.Load() != session {
			return errSessionEnded
		}
		if time.Since(began) > longWait {
			s.selfCheck.delay.Store(&reason)
		}
		return nil
	}
	round.SQL, err = round.Source.BorrowSQL(ctx, "selfcheck")
	if err != nil {
		return err
	}
	defer func() { round.Source.ReturnSQL(ctx, round.SQL) }()
	return round.Run(ctx)
}

// complete adds a failure or a delay to what the records show.
func (c *selfCheck) complete(recorded []records.Verification) (all []records.Verification) {
	failed := *cmp.Or(c.failed.Load(), new(map[string]error))
	delay := c.delay.Load()
	for _, v := range recorded {
		switch err := failed[v.Table]; {
		case err != nil:
			v = v.Because(records.VerifyFailed)
			v.Why += ": " + records.VerifyFailure(err)
		case delay != nil && v.Reason == "":
			v = v.Because(*delay)
		}
		all = append(all, v)
	}
	return all
}
