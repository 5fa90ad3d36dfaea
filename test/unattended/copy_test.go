package unattended_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestStatusClaimsNoEmptyBacklogDuringTheInitialCopy(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{
		Config: env.Config + "slot: {snapshot: publish}\nmonitor: {interval: 1s}\n",
		Setup:  "SELECT tidegate.emit('a', n::text, 'e', '{}') FROM generate_series(1, 30) n",
	})
	limit := func(messages int64) {
		t.Helper()
		c := jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, MaxMsgs: messages, Discard: jetstream.DiscardNew}
		if _, err := s.JS.CreateOrUpdateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	awaitStatus := func(address, text string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool {
			_, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"status", "--bridge", address}, Config: s.Config})
			return strings.Contains(strings.Join(strings.Fields(out), " "), text)
		}, "status says %s", text)
	}
	const unknown = "unpublished not known: the copy of the rows that are older than the slot is not complete"

	limit(10)
	bridge := s.Launch(t)
	bridge.WaitLog(t, time.Minute, "initial copy: all rows read")
	awaitStatus(bridge.URL(""), unknown)
	awaitStatus("127.0.0.1:1", unknown) // from the checkpoint
	standby := s.Launch(t)
	awaitStandby := func(copying bool) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool {
			_, text := standby.Get(t, "/status")
			return strings.Contains(text, `"backlog"`) && strings.Contains(text, "older than the slot") == copying
		}, "the standby reports a copy: %v", copying)
	}
	standby.WaitStandby(t, time.Minute)
	awaitStandby(true)

	limit(-1)
	awaitStatus(bridge.URL(""), "unpublished 0 rows")
	awaitStatus("127.0.0.1:1", "unpublished 0 rows")
	awaitStandby(false)
}
