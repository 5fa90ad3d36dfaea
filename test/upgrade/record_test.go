//go:build upgrade && record

package upgrade_test

import (
	"encoding/json"
	"errors"
	"os"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordFormat2 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordFormat2'. They
// can be opened a minute later, because accept refuses a checkpoint whose bridge may still be running.
func TestRecordFormat2(t *testing.T) {
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			from := format2
			from.config = fixtureConfig
			s := install(t, from, kind)
			s.events = []string{serialOutbox.Name}
			bridge := s.run(s.old)
			s.insert(retried, "created", 1)
			s.park(retried, discardedBefore, retryRequested, discardRequested)
			s.discard(s.old, discardedBefore)
			testkit.Eventually(t, timeout, func() bool { return s.lastSequence() == 2 }, "the row behind the discarded one is stored")
			if kind == "poll" {
				s.awaitTrue("SELECT count(published_at) = 3 FROM serial_outbox")
				s.killBeforeMarking(bridge, "serial_outbox", func() { s.insert("interrupted", "created", 1) })
			} else {
				s.command(s.old, "verify") // waits for the checkpoint
				env.Stop(t, bridge)
			}
			s.leaveRequests()

			text, err := json.MarshalIndent(s.fixture(), "", " ")
			must(t, err)
			must(t, os.WriteFile(fixturePath(kind), append(text, '\n'), 0o644))
		})
	}
}

func (s *installation) fixture() (f fixture) {
	s.Helper()
	f.Rows = testkit.Value[json.RawMessage](s, s.url, "SELECT json_agg(o ORDER BY id) FROM serial_outbox o")
	f.Parked = s.shown(s.old)
	f.Streams = s.savedStreams()
	return f
}

func (s *system) savedStreams() (all []savedStream) {
	s.Helper()
	streams := s.js.ListStreams(s.Context())
	for info := range streams.Info() {
		st, saved := s.stream(info.Config.Name), savedStream{Config: info.Config, Created: info.Created}
		for seq := uint64(1); seq <= info.State.LastSeq; seq++ {
			m, err := st.GetMsg(s.Context(), seq)
			if !errors.Is(err, jetstream.ErrMsgNotFound) {
				must(s, err)
				saved.Messages = append(saved.Messages, m)
			}
		}
		all = append(all, saved)
	}
	must(s, streams.Err())
	return all
}
