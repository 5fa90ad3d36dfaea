package start_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestRowsThatAreTruncatedBeforeTheirCopyAreReported(t *testing.T) {
	testkit.Heavy(t)
	const want = "2 rows of public.second were deleted before they were published (ids 1, 2)"
	for name, change := range map[string]string{
		"emptied":           "TRUNCATE part",
		"filled again":      "TRUNCATE part; INSERT INTO second VALUES (3)",
		"partition dropped": "DROP TABLE part",
		"no partitions":     "TRUNCATE second",
	} {
		t.Run(name, func(t *testing.T) {
			if name == "emptied" { // a table that is filled again is harder to notice
				testkit.Long(t)
			}
			t.Parallel()
			config := strings.Replace(env.Config, "stream: OUTBOX}]", "stream: OUTBOX}, {table: public.second, kind: event, stream: OUTBOX}]", 1)
			second := "CREATE TABLE second " + numberedColumns + ` PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF second FOR VALUES FROM (0) TO (9);
				CREATE TABLE rest PARTITION OF second DEFAULT; INSERT INTO second VALUES (1), (2), (10);`
			if name == "no partitions" {
				second = "CREATE TABLE second " + numberedColumns + "; INSERT INTO second VALUES (1), (2);"
			}
			s := env.New(t, env.Options{
				Config: config + "slot: {snapshot: publish}\npublish: {max_in_flight_bytes: 1MiB, max_row: 64KiB}\n",
				Setup: second + `
					INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n, 'made', to_jsonb(repeat('x', 30000)) FROM generate_series(1, 150) n`,
			})
			// A full stream holds the copy of the first outbox up.
			limits := jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, MaxMsgs: 1, Discard: jetstream.DiscardNew}
			setLimits := func() jetstream.Stream {
				stream, err := s.JS.CreateOrUpdateStream(t.Context(), limits)
				if err != nil {
					t.Fatal(err)
				}
				return stream
			}
			setLimits()
			bridge := s.Program.Start(t, testkit.Call{Args: []string{"run"}, Config: s.Config})
			testkit.Eventually(t, time.Minute, func() bool { return setLimits().CachedInfo().State.Msgs == 1 }, "the copy has begun")
			testkit.Exec(t, s.URL, "SET lock_timeout = '20s';"+change)
			limits.MaxMsgs = -1
			setLimits()
			bridge.WaitLog(t, time.Minute, "initial copy complete")
			_, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"status", "--json", "--bridge", "127.0.0.1:1"}, Config: s.Config})
			if !strings.Contains(out, `"`+want) {
				t.Errorf("the status does not report the rows:\n%s", out)
			}
		})
	}
}
