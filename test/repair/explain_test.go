package repair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestExplainFallsBackOnARedelivery(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Mode: mode})
			s.Start(t)
			testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'made', '{}')`)
			s.AwaitConfirmed(t, time.Minute)
			run(t, s, 0, "replay", "--redeliver", "--all")
			id := testkit.Value[string](t, s.URL, "SELECT id::text FROM outbox")
			wantSequence := func(seq string) {
				t.Helper()
				if out := run(t, s, 0, "explain", id); !strings.Contains(out, "has it at sequence "+seq) {
					t.Errorf("want sequence %s:\n%s", seq, out)
				}
			}
			wantSequence("1")

			stream, err := s.JS.Stream(t.Context(), env.Stream)
			if err != nil {
				t.Fatal(err)
			}
			limited := stream.CachedInfo().Config
			limited.MaxMsgs = 1
			limited.Discard = jetstream.DiscardOld
			if _, err := s.JS.UpdateStream(t.Context(), limited); err != nil {
				t.Fatal(err)
			}
			wantSequence("2")
		})
	}
}
