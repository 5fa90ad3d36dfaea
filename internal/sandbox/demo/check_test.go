package demo_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/demo"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// parkRows leaves one discarded row, one parked row, and one that waits behind that. The first two are too large for NATS.
func parkRows(t *testing.T, cfg *config.Config) {
	t.Helper()
	has := func(aggregate string, state parking.State) func() bool {
		return func() bool {
			return slices.ContainsFunc(env.Parked(t, cfg.NATS.URL, cfg.Source.Name), func(r *parking.Row) bool {
				return r.AggregateID == aggregate && r.State == state
			})
		}
	}
	testkit.Exec(t, cfg.Postgres.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'visitor', id, 'Made', to_jsonb(repeat('x', size)) FROM (VALUES ('kept', 1 << 20), ('kept', 1), ('unwanted', 1 << 20)) AS v (id, size)`)
	testkit.Eventually(t, time.Minute, has("unwanted", parking.Parked), "the rows are parked")
	env.RequestParked(t, cfg.NATS.URL, cfg.Source.Name, parking.Discard, func(r *parking.Row) bool { return r.AggregateID == "unwanted" })
	testkit.Eventually(t, time.Minute, has("unwanted", parking.Discarded), "the row is discarded")
}

func TestParkedAndDiscardedRowsAreNotMissing(t *testing.T) {
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			var cfg *config.Config
			bridge := func(ctx context.Context, c *config.Config, log *slog.Logger) error {
				cfg = c
				return runBridge(ctx, c, log)
			}
			var out output
			progress := output{onText: map[string]func(){"finished writing": func() { parkRows(t, cfg) }}}
			err := demo.Run(t.Context(), demo.Options{
				Duration: 300 * time.Millisecond, Rate: 50, Source: kind, JSON: true, Out: &out, Progress: &progress, Bridge: bridge,
			})
			if err != nil {
				t.Fatalf("%v\n%s", err, &out)
			}
			var s demo.Summary
			if err := json.Unmarshal([]byte(out.String()), &s); err != nil || s.Parked != 2 || s.Discarded != 1 || s.Missing != 0 {
				t.Errorf("want 2 parked rows, 1 discarded and none missing; error %v in\n%s", err, &out)
			}
		})
	}
}
