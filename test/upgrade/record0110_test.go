//go:build upgrade && record

package upgrade_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordRelease0110 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease0110'.
func TestRecordRelease0110(t *testing.T) {
	released := release0110.program(t, "tidegate")
	t.Run("never-sent", func(t *testing.T) {
		s := skipRow(t, released)
		s.awaitText(boundaryRecord, `"never_sent_below":`)
		s.save("never-sent", state{Streams: s.savedStreams()}, "serial_outbox")
	})

	t.Run("mark", func(t *testing.T) {
		s := withSmallStream(t, "poll", fixtureConfig)
		bridge := s.run(released)
		s.insertSerialRow("marked", "0")
		s.awaitTrue(allMarked)
		env.Stop(t, bridge)
		s.awaitText(pollMappingRecord, `"had_done":true`)
		s.save("mark", state{Streams: s.savedStreams()}, "serial_outbox")
	})

	t.Run("compared", func(t *testing.T) {
		s := withSmallStream(t, "poll", fixtureConfig)
		bridge := s.run(released)
		s.insertSerialRow("first", "0")
		s.exec("INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload, published_at) VALUES ('order', '1', 'lost', '{}', now())")
		s.insertSerialRow("last", "0")
		s.awaitTrue(allMarked)

		bridge.Signal(t, syscall.SIGSTOP) // so the request gets no answer
		repair := s.start(released, "verify", "--repair")
		s.awaitText(publishingRecord, `"compared":`)
		repair.Kill(t)
		bridge.Kill(t)
		s.save("compared", state{Streams: s.savedStreams()}, "serial_outbox")
	})
}

// awaitText waits until a record exists, and contains a text.
func (s *system) awaitText(r record, text string) {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool {
		m, err := s.stream("KV_"+r.bucket).GetLastMsgForSubject(s.Context(), "$KV."+r.bucket+"."+r.key)
		return err == nil && strings.Contains(string(m.Data), text)
	}, "key %s has %s", r.key, text)
}
