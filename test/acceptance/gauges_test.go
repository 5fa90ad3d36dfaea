package acceptance_test

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// ownGauges describe the process itself, or say when something last happened. They need no server.
var ownGauges = []string{
	"tidegate_active", "tidegate_build_info", "tidegate_problem", "tidegate_restriction", "tidegate_in_flight_events", "tidegate_in_flight_bytes",
	"tidegate_checkpoint_age_seconds", "tidegate_guard_last_look_timestamp_seconds", "tidegate_verified_timestamp_seconds", "tidegate_unverified",
	"tidegate_connection_fault", "tidegate_problem_cause",
}

// mayBeNaN lists the gauges that have always been NaN if unknown. Any other must be absent, because a NaN silences an alert on a sum.
var mayBeNaN = []string{"outbox_unpublished_rows", "outbox_oldest_unpublished_age_seconds", "tidegate_heartbeat_seconds"}

// knownGauges returns the gauges of a process that have a number, with their largest values.
func knownGauges(t *testing.T, p *testkit.Process) map[string]float64 {
	t.Helper()
	_, text := p.Get(t, "/metrics")
	known := map[string]float64{}
	for line := range strings.Lines(text) {
		name := line[:max(0, strings.IndexAny(line, "{ "))]
		ours := strings.HasPrefix(name, "tidegate_") || strings.HasPrefix(name, "outbox_")
		if !ours || !strings.Contains(text, "# TYPE "+name+" gauge") {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
		if err != nil {
			t.Fatal(err)
		}
		if !math.IsNaN(value) {
			known[name] = max(known[name], value)
		} else if !slices.Contains(mayBeNaN, name) {
			t.Fatalf("%s is NaN", name)
		}
	}
	return known
}

// awaitGauges waits until each gauge of want has its value, and each other one is unknown, unless it is in ownGauges or begins with one of readable.
func awaitGauges(t *testing.T, p *testkit.Process, when string, want map[string]float64, readable ...string) {
	t.Helper()
	var wrong []string
	defer func() {
		if t.Failed() {
			t.Logf("%s, these gauges are wrong: %v", when, wrong)
		}
	}()
	testkit.Eventually(t, 45*time.Second, func() bool {
		wrong = nil
		known := knownGauges(t, p)
		for name, value := range want {
			if got, ok := known[name]; !ok || got != value {
				wrong = append(wrong, fmt.Sprintf("%s is not %v", name, value))
			}
			delete(known, name)
		}
		for name, value := range known {
			canRead := slices.ContainsFunc(readable, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
			if !canRead && !slices.Contains(ownGauges, name) {
				wrong = append(wrong, fmt.Sprint(name, " is ", value))
			}
		}
		return wrong == nil
	}, "the gauges are right %s", when)
}

// awaitLook waits until a process has read the backlog again.
func awaitLook(t *testing.T, p *testkit.Process) {
	t.Helper()
	const name = "tidegate_guard_last_look_timestamp_seconds"
	last := p.Metric(t, name)
	testkit.Eventually(t, time.Minute, func() bool { return p.Metric(t, name) > last }, "another look")
}

// A new gauge fails this test until it is unknown without its server, or is listed in ownGauges.
func TestMetricsNeverShowWhatCannotBeRead(t *testing.T) {
	const (
		insert = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n::text, 'Placed', '{}' FROM generate_series(1, 20) n`
		rows   = "outbox_unpublished_rows"
		age    = "outbox_oldest_unpublished_age_seconds"
		lost   = "tidegate_reconnects_total"

		archiver = "tidegate_archiver_retained_bytes"
	)
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			// A short max_age makes the bridge read the consumers often.
			config := strings.Replace(env.Config, "duplicate_window: 2s", "duplicate_window: 2s, max_age: 40s", 1) + "monitor: {interval: 1s}\n"
			// fromPostgres are the gauges that need only PostgreSQL, or the session that holds the slot.
			fromPostgres := []string{age}
			if !mode.Polls() {
				config += "slot: {heartbeat_interval: 1s}\n"
				fromPostgres = append(fromPostgres, "tidegate_slot_", archiver, "tidegate_heartbeat_seconds", "tidegate_parked_", "tidegate_confirmed_lsn", "tidegate_received_lsn")
			}
			s := env.New(t, env.Options{Mode: mode, Config: config})
			bridge := s.Start(t)
			testkit.Exec(t, s.URL, insert)
			awaitGauges(t, bridge, "with both servers", map[string]float64{rows: 0, age: 0, "tidegate_parked_rows": 0, "tidegate_consumers_unseen": 0}, "tidegate_")
			testkit.Eventually(t, time.Minute, func() bool { return bridge.Metric(t, "tidegate_commit_to_ack_seconds_count") == 20 }, "each row has a latency")
			s.AwaitConfirmed(t, time.Minute)
			awaitLook(t, bridge)
			awaitLook(t, bridge)

			s.NATS.Kill9(t)
			testkit.Exec(t, s.URL, insert)
			awaitGauges(t, bridge, "without NATS", map[string]float64{rows: 20}, fromPostgres...)
			second := s.Launch(t)
			second.WaitLog(t, time.Minute, "connect to NATS")
			if mode.Polls() {
				awaitGauges(t, second, "after a start without NATS", map[string]float64{rows: 20}, age)
			} else {
				awaitGauges(t, second, "after a start without NATS", nil, "outbox_", "tidegate_slot_", archiver)
			}
			testkit.Eventually(t, time.Minute, func() bool { return bridge.Metric(t, age) > 2 }, "the backlog ages")
			if first, late := bridge.Metric(t, lost), second.Metric(t, lost); first != 1 || late != 0 {
				t.Errorf("%v lost connections, want 1; %v in a bridge that never had one", first, late)
			}

			s.NATS.Start(t)
			awaitGauges(t, bridge, "with NATS back", map[string]float64{rows: 0, "tidegate_parked_rows": 0}, "")
			second.WaitReady(t, time.Minute)
			s.PG.Stop(t, pgcluster.Immediate)
			for _, p := range []*testkit.Process{bridge, second} {
				awaitGauges(t, p, "without PostgreSQL", nil, "tidegate_consumer")
				var status struct {
					Bridge struct {
						ParkedUnknown bool `json:"parked_unknown"`
					}
					Slot    any
					Backlog struct{ Rows *float64 }
				}
				_, text := p.Get(t, "/status")
				if err := json.Unmarshal([]byte(text), &status); err != nil {
					t.Fatal(err)
				}
				if status.Slot != nil || status.Backlog.Rows != nil || !status.Bridge.ParkedUnknown {
					t.Errorf("/status without PostgreSQL: %s", text)
				}
			}
			failures := strings.Count(bridge.Log(), "session failed")
			testkit.Eventually(t, time.Minute, func() bool { return strings.Count(bridge.Log(), "session failed") > failures }, "another attempt fails")
			if n := bridge.Metric(t, lost, `side="postgres"`); n != 1 {
				t.Errorf("%v lost connections to PostgreSQL, want 1", n)
			}
		})
	}
}

// The writer never rests, so each look finds rows that are newer than the look before, and than the confirmed LSN.
func TestMetricsShowNoBacklogWhileTheBridgeKeepsUp(t *testing.T) {
	testkit.Long(t)
	s := env.New(t, env.Options{Config: env.Config + "monitor: {interval: 6s}"})
	active := s.Start(t)
	standby := s.Launch(t)
	standby.WaitStandby(t, time.Minute)
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	conn, err := pgx.Connect(t.Context(), s.URL)
	if err != nil {
		t.Fatal(err)
	}
	writer.Go(func() {
		defer conn.Close(t.Context())
		const insert = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', '1', 'Placed', '{}' FROM pg_sleep(0.02)`
		for err := error(nil); err == nil; {
			_, err = conn.Exec(t.Context(), insert)
		}
	})
	s.AwaitStored(t, 10)
	for _, p := range []*testkit.Process{standby, active} {
		awaitLook(t, p)
		awaitGauges(t, p, "under load", map[string]float64{"outbox_unpublished_rows": 0, "outbox_oldest_unpublished_age_seconds": 0}, "")
	}
	s.AwaitStored(t, 10)
}

func TestMetricsOfALockedOutboxAreUnknown(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Mark, Config: env.Config + "monitor: {interval: 1s}\n"})
	bridge := s.Start(t)
	const rows = "outbox_unpublished_rows"
	awaitGauges(t, bridge, "at first", map[string]float64{rows: 0}, "")

	lock := testkit.Connect(t, s.URL)
	if _, err := lock.Exec(t.Context(), "BEGIN; LOCK outbox"); err != nil {
		t.Fatal(err)
	}
	awaitGauges(t, bridge, "behind the lock", map[string]float64{"tidegate_active": 1, "tidegate_restriction": 1}, "tidegate_")

	lock.Close(t.Context())
	awaitGauges(t, bridge, "after the lock", map[string]float64{rows: 0}, "")
}
