package accounts_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestAMappedSubjectNeedsOnlyThePermissionOfItsTarget(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			server := testkit.NATS(t, testkit.NATSBridgeUser(`permissions: {publish: {deny: ["outbox.>"]}}`), testkit.NATSConf(`mappings {"outbox.>": "prod.outbox.>"}`))
			s := env.New(t, env.Options{
				Mode: mode, NATSURL: server.BridgeURL(), AdminURL: server.URL(), JS: server.JetStream(t),
				Config: strings.Replace(env.Config, "duplicate_window", `subjects: ["outbox.>", "prod.outbox.>"], duplicate_window`, 1),
			})
			doctorRefuses := func() bool {
				_, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"doctor", "--json"}, Config: s.Config})
				return strings.Contains(out, "may not publish outbox.")
			}
			const refusal = "may not publish to outbox."

			bridge := s.Start(t)
			if !doctorRefuses() || !strings.Contains(bridge.Log(), refusal) {
				t.Error("before any event, the subject counts as allowed")
			}
			testkit.Exec(t, s.URL, insertOrder)
			bridge.WaitLog(t, time.Minute, "nats permissions restored")
			bridge.WaitReady(t, time.Minute)
			if doctorRefuses() {
				t.Error("doctor calls the subject refused")
			}

			idle := s.Launch(t)
			idle.WaitReady(t, time.Minute)
			if strings.Contains(idle.Log(), refusal) {
				t.Error("an instance without an event calls the subject refused")
			}
		})
	}
}

func TestDoctorWarnsOfAQuietNeighbourOfAMappedSubject(t *testing.T) {
	t.Parallel()
	server := testkit.NATS(t, testkit.NATSBridgeUser(`permissions: {publish: {deny: ["outbox.>"]}}`), testkit.NATSConf(`mappings {"outbox.>": "prod.outbox.>"}`))
	s := env.New(t, env.Options{
		NATSURL: server.BridgeURL(), AdminURL: server.URL(), JS: server.JetStream(t),
		Setup: "CREATE TABLE quiet (LIKE outbox INCLUDING ALL)",
		Config: strings.NewReplacer(
			"duplicate_window", `subjects: ["outbox.>", "prod.outbox.>"], duplicate_window`,
			"stream: OUTBOX}", `stream: OUTBOX}, {table: public.quiet, kind: event, stream: OUTBOX, subject: "outbox.quiet.of.{aggregate_id}"}`,
		).Replace(env.Config),
	})
	doctorDoubts := func() bool {
		_, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"doctor", "--json"}, Config: s.Config})
		return strings.Contains(out, "may not publish to outbox.quiet.of.*, and no event has shown yet")
	}

	bridge := s.Start(t)
	testkit.Exec(t, s.URL, insertOrder)
	bridge.WaitReady(t, time.Minute)
	testkit.Eventually(t, time.Minute, doctorDoubts, "doctor names the subject without an event")

	testkit.Exec(t, s.URL, strings.Replace(insertOrder, "outbox", "quiet", 1))
	testkit.Eventually(t, time.Minute, func() bool { return !doctorDoubts() }, "doctor accepts the subject")
}
