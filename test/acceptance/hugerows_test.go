package acceptance_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	env "github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const hugeRowsConfig = `
source: {name: app, kind: %s}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
%s
outboxes:
  - table: public.outbox
    kind: event
    columns: {aggregate_id: {column: payload, path: key}, payload: {column: payload, path: data}}
`

func TestALargeRowIsNeverHeldInMemory(t *testing.T) { checkHugeRows(t, 60_000_000, 112<<20) }

func TestAHugeRowStaysWithinTheDeployedMemory(t *testing.T) {
	testkit.Long(t)
	checkHugeRows(t, 200_000_000, deployedMemory)
}

// checkHugeRows runs the bridge and the commands against rows of size bytes. None may take more memory than limit.
func checkHugeRows(t *testing.T, size int, limit int64) {
	for kind, settings := range map[string]string{"poll": "", "wal": "slot: {snapshot: publish}\npublish: {max_row: 1MiB}"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := &system{url: testkit.Postgres(t).PlainDatabase(t), nats: testkit.NATS(t), bin: testkit.Binary(t)}
			s.js = s.nats.JetStream(t)
			testkit.Exec(t, s.url, outboxTable+fmt.Sprintf(`; ALTER TABLE outbox ALTER payload TYPE text, ALTER aggregate_id DROP NOT NULL,
				ADD note text, ADD published_at timestamptz;
				INSERT INTO outbox (aggregate_type, event_type, payload, note) VALUES
				('boat', 'Scanned', '{"data": "' || repeat('x', %[1]d) || '", "key": "a"}', NULL),
				('boat', 'Scanned', '{"key": "a", "data": "waits"}', NULL),
				('boat', 'Scanned', '{"scan": "' || repeat('x', %[1]d) || '", "key": "b", "data": "member"}', NULL),
				('boat', 'Scanned', '{"key": "b", "data": "unmapped"}', repeat('x', %[1]d))`, size))
			config := testkit.ConfigText(t, fmt.Sprintf(hugeRowsConfig, kind, settings), map[string]string{"PG": s.url, "NATS": s.nats.URL()})
			run := func(want string, args ...string) {
				t.Helper()
				call := testkit.Call{Args: args, Config: config}
				if args[0] == "init" {
					call.Config = ""
				}
				p := s.bin.Start(t, call)
				peak := p.WaitPeakMemory(t, 2*time.Minute)
				t.Logf("%s took %d MiB", args[0], peak>>20)
				if peak > limit || !strings.Contains(p.Log(), want) {
					t.Errorf("%v took %d MiB, and should say %q:\n%.2000s", args, peak>>20, want, p.Log())
				}
			}
			id := func(seq int) string {
				return testkit.Value[string](t, s.url, fmt.Sprint("SELECT id::text FROM outbox WHERE seq = ", seq))
			}
			run("outbox", "init", "--url", s.url)
			bridge := s.bin.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
			bridge.WaitReady(t, time.Minute)
			if got := s.bodies(t, 2); !slices.Equal(got, []string{"member", "unmapped"}) {
				t.Fatalf("stored %.100q", got)
			}
			run("column payload was not read", "explain", id(1))
			run("member", "explain", id(3))
			run("column payload was not read", "parked", "list")
			run("", "parked", "retry", "--all")
			testkit.Eventually(t, time.Minute, func() bool {
				return slices.ContainsFunc(env.Parked(t, s.nats.URL(), "app"), func(r *parking.Row) bool {
					return r.State == parking.Parked && r.Revision != r.Queue
				})
			}, "the row is parked again")
			run("rows public.outbox", "doctor")
			run("unpublished", "status")
			run("stored once", "verify", "--aggregate", "boat/b")
			run("No incident", "recover")
			run("would be deleted", "maintain", "--dry-run")
			run("rows again", "replay", "--redeliver", "--aggregate", "boat/b", "--all")

			before := len(s.readStream(t, "OUTBOX"))
			testkit.Exec(t, s.url, `UPDATE outbox SET payload = '{"key": "a", "data": "shortened"}' WHERE seq = 1`)
			run("", "parked", "retry", "--all")
			if got := s.bodies(t, uint64(before+2))[before:]; !slices.Equal(got, []string{"shortened", "waits"}) {
				t.Errorf("stored %.100q after the retry", got)
			}
			peak := bridge.PeakMemory(t)
			t.Logf("the bridge took %d MiB", peak>>20)
			if peak > limit {
				t.Errorf("that is more than %d MiB", limit>>20)
			}
		})
	}
}
