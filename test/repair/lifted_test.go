package repair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestEventsThatALiftedLimitHasReplacedAreNotMissing(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Mode: mode})
			config := jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, MaxMsgsPerSubject: 1}
			stream := s.NATS.Stream(t, config)
			publishRows := func(aggregates ...string) {
				want := stream.CachedInfo().State.LastSeq + uint64(len(aggregates))
				testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
					SELECT 'boat', id, 'Moved', '{}' FROM unnest($1::text[]) id`, aggregates)
				testkit.Eventually(t, time.Minute, func() bool {
					info, err := stream.Info(t.Context())
					return err == nil && info.State.LastSeq == want
				}, "the rows are stored")
			}
			verify := func() (int, string) {
				return s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"verify", "--all", "--json"}, Config: s.Config})
			}

			bridge := s.Start(t)
			publishRows("moored", "a", "a", "a")
			env.Stop(t, bridge)
			config.MaxMsgsPerSubject = -1
			if _, err := s.JS.UpdateStream(t.Context(), config); err != nil {
				t.Fatal(err)
			}
			bridge = s.Start(t)
			bridge.WaitReady(t, time.Minute)
			publishRows("a", "a")
			if code, out := verify(); code != 0 || !strings.Contains(out, `"superseded": 2`) {
				t.Errorf("verify ends with %d:\n%s", code, out)
			}

			if err := stream.DeleteMsg(t.Context(), 5); err != nil {
				t.Fatal(err)
			}
			if code, out := verify(); code == 0 || !strings.Contains(out, `"missing": 1`) {
				t.Errorf("after a later loss, verify ends with %d:\n%s", code, out)
			}
		})
	}
}
