package versions_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// streamInfo waits until the test's client has reconnected, and returns the stream's state.
func streamInfo(t *testing.T, s *env.System) (info *jetstream.StreamInfo) {
	t.Helper()
	testkit.Eventually(t, timeout, func() bool {
		stream, err := s.JS.Stream(t.Context(), env.Stream)
		if err == nil {
			info = stream.CachedInfo()
		}
		return err == nil
	}, "the stream answers")
	return info
}

func editStream(t *testing.T, s *env.System, edit func(*jetstream.StreamConfig)) {
	t.Helper()
	config := streamInfo(t, s).Config
	edit(&config)
	if _, err := s.JS.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
}

func isNATS211(s *env.System) bool {
	return strings.HasPrefix(s.JS.Conn().ConnectedServerVersion(), "2.11.")
}

// nats-server 2.11 then reports another creation time, and no message is left to show that the stream is the same.
func TestNATSRestartsAroundAnEditAreNoLoss(t *testing.T) {
	testkit.Long(t)
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Mode: mode})
			p := s.Start(t)
			insert(t, s, 10)
			s.AwaitAll(t, timeout)
			env.Stop(t, p)
			created := streamInfo(t, s).Created

			s.NATS.Restart(t)
			editStream(t, s, func(c *jetstream.StreamConfig) { c.MaxAge = 2 * time.Second })
			testkit.Eventually(t, timeout, func() bool { return streamInfo(t, s).State.Msgs == 0 }, "the messages expire")
			s.NATS.Restart(t)
			if streamInfo(t, s).Created.Equal(created) && isNATS211(s) {
				t.Fatal("nats-server 2.11 has kept the creation time")
			}

			p = s.Start(t)
			insert(t, s, 5)
			testkit.Eventually(t, timeout, func() bool { return streamInfo(t, s).State.LastSeq >= 15 }, "the new rows are stored")
			env.Stop(t, p)
			if stored := streamInfo(t, s).State.LastSeq; stored != 15 {
				t.Errorf("%d messages were stored for 15 rows", stored)
			}
		})
	}
}

func TestNATSRollbackIsNamedAndItsStepWorks(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{})
	streamGoesOffline := isNATS211(s)
	s.NATS.Upgrade(t)
	p := s.Start(t)
	insert(t, s, 10)
	s.AwaitAll(t, timeout)

	s.NATS.RollBack(t)
	insert(t, s, 10)
	if streamGoesOffline {
		for _, args := range [][]string{{"doctor"}, {"status", "--bridge", p.URL("")}} {
			testkit.Eventually(t, timeout, func() bool {
				code, out := s.Program.Run(t, timeout, testkit.Call{Args: args, Config: s.Config})
				return code != 0 && strings.Contains(strings.Join(strings.Fields(out), " "), natsfault.OldServer.Step())
			}, "%s fails, and has the step", args[0])
		}
		s.NATS.Upgrade(t)
		editStream(t, s, func(c *jetstream.StreamConfig) { c.AllowAtomicPublish = false })
		s.NATS.RollBack(t)
		insert(t, s, 10)
	}
	wantClean(t, s)
}

func TestNATSRollbackNeedsNoStepWithoutBatches(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Mark, Config: strings.Replace(env.Config, "duplicate_window", "batches: false, duplicate_window", 1)})
	s.NATS.Upgrade(t)
	s.Start(t)
	insert(t, s, 10)
	s.AwaitAll(t, timeout)
	if streamInfo(t, s).Config.AllowAtomicPublish {
		t.Error("the stream has allow_atomic")
	}

	s.NATS.RollBack(t)
	insert(t, s, 10)
	wantClean(t, s)
}
