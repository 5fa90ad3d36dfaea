package pipeline

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkTimeout bounds one check of the streams and the checkpoint. A check without an answer is ignored: while NATS does not answer,
// no checkpoint can be saved, so nothing is confirmed.
const checkTimeout = 5 * time.Second

// watchStreams ends the session if NATS has lost what it acknowledged, if a stream no longer covers its subjects or has other
// settings, or if another instance has written the checkpoint. After each check that has passed, it also calls refreshReports.
func (s *Session) watchStreams(work context.Context) error {
	ticker := time.NewTicker(instance.CheckEvery)
	defer ticker.Stop()
	for {
		select {
		case <-work.Done():
			return nil
		case <-ticker.C:
		}
		if !s.link().State().Up {
			continue
		}
		known, ok := s.readLoopState(work)
		if !ok {
			return nil
		}

		ctx, cancel := context.WithTimeout(work, checkTimeout)
		err := s.streamChecker.Check(ctx, known.newest, func(ctx context.Context) error {
			if known.idle { // each renewal fails if the stored checkpoint has changed
				return nil
			}
			return s.checkpoints().Verify(ctx)
		})
		cancel()
		if err != nil && work.Err() == nil && isFinding(err) {
			return errorpolicy.FromNATS(history.WithPosition(err, &known.saved))
		}
		if err != nil {
			continue
		}

		s.refreshReports(work)
		if err := s.Resources.CheckSettings(work, s.streamChecker.Outdated); err != nil {
			return err
		}
	}
}

// refreshReports stops reporting a damaged record that was written again since, and a gap that a command has closed. These records are in
// NATS, so watchStreams does not call it after a check that NATS has not answered.
func (s *Session) refreshReports(ctx context.Context) {
	s.Resources.RefreshDamage(ctx)
	s.Resources.RefreshGap(ctx)
}

// isFinding reports whether a check has found a fault. After any other error the result is unknown, and the next check decides.
func isFinding(err error) bool {
	return errorpolicy.IsLost(err) || errorpolicy.IsConflict(err) || errorpolicy.IsNotCovered(err)
}

// loopState is a part of the loop's state at one moment.
type loopState struct {
	newest streamcheck.Newest
	saved  publish.Checkpoint
	// idle is set while nothing is published, and the checkpoint is renewed on time.
	idle bool
}

// readLoopState returns a copy of that state from the loop, or false if the session ends first.
func (s *Session) readLoopState(work context.Context) (loopState, bool) {
	answer := make(chan loopState, 1)
	s.Post(work, func(now time.Time) error {
		newest := s.newest()
		justRenewed := s.renewed && now.Sub(s.savedAt) < owner.RenewEvery
		answer <- loopState{newest: newest, saved: s.saved, idle: justRenewed && maps.Equal(newest, s.savedNewest)}
		return nil
	})
	select {
	case k := <-answer:
		return k, true
	case <-work.Done():
		return loopState{}, false
	}
}

// newest returns the newest message that each stream has acknowledged. Only the loop's goroutine may call it.
func (s *Session) newest() streamcheck.Newest {
	newest := make(streamcheck.Newest, len(s.o.Streams))
	for _, st := range s.o.Streams {
		newest[st] = s.Publisher.Highest(st)
	}
	return newest
}

// addLostRange adds the stream sequences at risk to a loss that was reported without them: everything up to the newest acknowledged
// message. It is called after the loop has ended. It changes the *publish.LostError within err, and returns other errors as they are.
func (s *Session) addLostRange(err error) error {
	lost := (*publish.LostError)(nil)
	if !errors.As(err, &lost) || lost.To > 0 {
		return err
	}
	for _, st := range s.o.Streams {
		if st.Name == lost.Stream {
			lost.From = 1
			lost.To = max(s.Publisher.Highest(st).Seq, s.saved.Streams[st.Name].Seq)
		}
	}
	return history.WithPosition(err, &s.saved)
}
