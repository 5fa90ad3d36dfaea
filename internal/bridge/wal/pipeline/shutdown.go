package pipeline

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

const (
	// drainAfterStop is how long drain waits after a requested stop.
	drainAfterStop = 10 * time.Second
	// drainAfterError is how long it waits after an error, such as a lost connection to PostgreSQL.
	drainAfterError = 3 * time.Second
	// drainAtShutdown is how long it waits while PostgreSQL shuts down, which waits for the replication connection.
	drainAtShutdown = time.Second
	// maxAckSilence is the time without an acknowledgement after which drain ends.
	maxAckSilence = 2 * time.Second
	// finalStatusTimeout bounds the last status update to PostgreSQL.
	finalStatusTimeout = 2 * time.Second
	// leaveWithin is the time from the start of PostgreSQL's shutdown until the replication connection is closed.
	leaveWithin = 2 * time.Second
	// dropAfter is the time from the loss of the slot until the NATS connection is closed: see dropLate.
	dropAfter = liveness.StalledAfter
)

// drain is the graceful part of a shutdown: it sends the rows that the publisher has, and waits for their acknowledgements, so
// that the next session has less to reconcile. That session publishes the rows that are still in the transformer. If the slot is
// no longer held, its next holder publishes everything else: then nothing more is sent, and drain only waits for acknowledgements
// of what was sent. It stops early if none can be expected any more. It also stops after drainTime(why), after maxAckSilence without an
// answer, and at the first error. Stopping early loses nothing, because unfinished rows are not confirmed.
func (s *Session) drain(why error) {
	deadline := time.After(drainTime(why))
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	heard := time.Now()
	for !s.Publisher.Idle() {
		s.unanswered = time.Since(heard) > maxAckSilence
		if s.noAcksExpected() || s.unanswered || s.haltIfSlotLost() {
			return
		}

		var err error
		select {
		case <-deadline:
			return
		case m := <-s.acks.C:
			heard = time.Now()
			err = s.handleAcks(m, heard)
		case apply := <-s.results:
			err = apply(time.Now())
		case <-ticker.C:
		}

		now := time.Now()
		if err == nil {
			if err = s.Publisher.Tick(now); err != nil {
				err = s.notSent(err, now)
			}
		}
		if err != nil {
			s.Log.Warn("shutdown: in-flight messages not acknowledged", "error", err)
			return
		}
		s.tracker.advance()
		if s.holdsSlot() {
			s.startCheckpoint(now)
		}
	}
}

// dropUnanswered closes the NATS connection if messages are in flight on it. The next holder of the slot publishes them again. If
// the network delivered the old copy after the stream's duplicate window, it would be stored too.
func (s *Session) dropUnanswered() {
	if sent, _ := s.Publisher.InFlight(); sent > 0 && s.connected() {
		s.Log.Warn("closing the nats connection: messages are not acknowledged", "messages", sent)
		s.nats().Drop()
	}
}

// dropLate closes the NATS connection dropAfter this process no longer holds the slot, unless the loop has finished by then:
// messages that are delivered later may be stored twice. The loop cannot do that itself, because a write to a server that does
// not respond blocks it.
func (s *Session) dropLate(settled <-chan struct{}) {
	select {
	case <-settled:
		return
	case <-s.disconnected:
	}
	select {
	case <-settled:
	case <-time.After(dropAfter):
		s.Log.Warn("closing the nats connection: the slot is no longer held and messages are not acknowledged")
		s.nats().Drop()
	}
}

// connected reports whether the NATS connection is still the one on which the messages in flight were sent.
func (s *Session) connected() bool {
	link := s.link().State()
	return link.Up && link.Drops == s.drops
}

func (s *Session) holdsSlot() bool {
	select {
	case <-s.disconnected:
		return false
	default:
		return true
	}
}

// haltIfSlotLost stops all sending once the slot is no longer held, and reports whether every message that was sent is answered.
// While the slot is held it returns false.
func (s *Session) haltIfSlotLost() bool {
	if s.holdsSlot() {
		return false
	}
	s.Publisher.Halt()
	sent, _ := s.Publisher.InFlight()
	return sent == 0
}

// noAcksExpected reports whether no acknowledgement can be expected: NATS is disconnected, has refused the client or rejects
// messages, or the outcome of messages is unknown.
func (s *Session) noAcksExpected() bool {
	_, uncertain := s.Publisher.Uncertain()
	_, _, probing := s.Publisher.Probing()
	if uncertain || probing {
		return true
	}
	return !s.connected() || s.link().State().Fatal != nil
}

func drainTime(why error) time.Duration {
	switch {
	case errors.Is(why, errorpolicy.ErrShutdown):
		return drainAtShutdown
	case errors.Is(why, context.Canceled):
		return drainAfterStop
	case errorpolicy.IsNotCovered(why), errorpolicy.IsLost(why):
		return 0
	}
	return drainAfterError
}

// finalCheckpoint saves and confirms what is finished. why is the reason for which the session ends. It does nothing if another instance
// has taken over, if NATS has lost messages or is disconnected, or if an earlier write does not end in time. The next session then begins
// at the older checkpoint.
//
// If all progress is saved already it only confirms, unless the catalog has changed or a stop was requested. It returns drift that the last
// check has found, and the errors of checkpointWritten and of other background jobs.
func (s *Session) finalCheckpoint(why error) error {
	link := s.link().State()
	if errorpolicy.IsConflict(why) || errorpolicy.IsLost(why) {
		return nil
	}
	if !link.Up || link.Fatal != nil {
		return nil
	}

	timeout := checkpointTimeout
	if errors.Is(why, errorpolicy.ErrShutdown) || s.unanswered {
		timeout = drainAtShutdown / 2
	}
	deadline := time.After(timeout)
	for s.saving {
		select {
		case <-deadline:
			return nil
		case r := <-s.results:
			if err := r(time.Now()); err != nil && !errors.Is(err, errorpolicy.ErrShutdown) {
				return err
			}
		}
	}

	drifted := s.checkDriftLast(why)
	now := time.Now()
	c := s.nextCheckpoint(now)
	stops := errors.Is(why, context.Canceled)
	if stops { // the next start then need not wait, even if PostgreSQL has restarted
		here := s.Resources.Server
		here.Stopped = true
		c.checkpoint.Server = here.Encode()
	}

	// A new catalog must not delay PostgreSQL's shutdown.
	catalogIsDue := c.catalog.Changed(s.catalog) && !errors.Is(why, errorpolicy.ErrShutdown)
	progressIsSaved := c.rows == s.savedRows && c.confirmable <= s.saved.Confirmable && s.TablesSaved()
	if progressIsSaved && !catalogIsDue && !stops {
		s.confirm()
		return drifted
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := s.save(ctx, &c)
	return errors.Join(drifted, s.checkpointWritten(c, err, now))
}

// recordPurge writes the saved checkpoint again, with the fingerprints that have shown a purge. Its own may be of no message,
// and the next start would then take the purged messages for expired ones.
func (s *Session) recordPurge() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*checkpointTimeout)
	defer cancel()
	for s.saving && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case apply := <-s.results:
			_ = apply(time.Now()) // the purge stays the reason why the session ends
		}
	}

	cp := s.saved
	cp.Fingerprints = s.streamChecker.Fingerprints()
	for stream, saved := range s.saved.Fingerprints {
		// The saved one may be the only record of how far a work queue must reach.
		if saved.Seq > 0 && cp.Fingerprints[stream].Seq == 0 {
			cp.Fingerprints[stream] = saved
		}
	}
	if maps.Equal(cp.Fingerprints, s.saved.Fingerprints) {
		return
	}
	if err := s.saveCheckpoint(ctx, &cp); err != nil {
		s.Log.Error("loss not recorded in NATS: the next start may not report it", "error", err, "hint", "run tidegate recover")
	}
}

// leavePostgres closes the replication connection. After a stop, after ErrTablesChanged, or when PostgreSQL shuts down, it sends a last
// status update first. Replication.Run must have returned.
func (s *Session) leavePostgres(why error) {
	if errors.Is(why, context.Canceled) || errors.Is(why, errorpolicy.ErrShutdown) || errors.Is(why, ErrTablesChanged) {
		ctx, cancel := context.WithTimeout(context.Background(), finalStatusTimeout)
		defer cancel()
		if err := s.replication.Finish(ctx); err != nil {
			s.Log.Warn("the final status update may not have reached PostgreSQL", "error", err)
		}
	}
	if err := s.closeStream(); err != nil {
		s.Log.Debug("replication connection closed with an error", "error", err)
	}
	s.Log.Info("stopped streaming", "confirmed", lsn(s.replication.Progress().Confirmed), "position", s.saved.Position.String())
}

func (s *Session) closeStream() error {
	if s.replication == nil {
		return nil
	}
	return s.replication.Close()
}
