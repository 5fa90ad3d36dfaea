// Package repair_test checks that lost messages are found and published again, while an application writes and processes are killed.
//
// It also checks that a gap that is published first changes no result, and that the step for each damaged record costs no row.
package repair_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// commandTimeout is the timeout for a command that waits for the bridge.
const commandTimeout = 2 * time.Minute

// run runs a command with the system's configuration, requires an exit code, and returns the output.
func run(t testing.TB, s *env.System, want int, args ...string) string {
	t.Helper()
	code, out := s.Program.Run(t, commandTimeout, testkit.Call{Args: args, Config: s.Config, Env: s.Env})
	if code != want {
		t.Fatalf("%v exited with code %d, want %d:\n%s", args, code, want, out)
	}
	return out
}

const errMessageNotFound = "err_code=10043" // JetStream's error for a sequence that does not exist

// deleteEveryNth deletes every n-th message from the stream, as if NATS had lost it, and returns how many it deleted.
func deleteEveryNth(t *testing.T, s *env.System, n uint64) (lost int) {
	t.Helper()
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	last := stream.CachedInfo().State.LastSeq
	for seq := n; seq < last; seq += n { // never the last message: the bridge would notice its loss
		err := stream.DeleteMsg(t.Context(), seq)
		if err != nil && strings.Contains(err.Error(), errMessageNotFound) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		lost++
	}
	s.RecordDeleted(uint64(lost))
	return lost
}

// wantEachRowOnce requires that every row is stored once, and in order unless its message is marked as late.
func wantEachRowOnce(t testing.TB, s *env.System) {
	t.Helper()
	s.AwaitAll(t, time.Minute)
	report := s.Compare(t)
	if !report.Clean() {
		t.Fatal(report)
	}
	t.Log(report)
}

func TestRepairUnderLoadPublishesEachMissingRowOnce(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{})
	s.Start(t)
	w := load.Write(t, s.URL, 200, rand.Uint64())
	s.AwaitStored(t, 1000)
	if out := run(t, s, 0, "verify"); out == "" {
		t.Error("verify prints nothing")
	}
	lost := deleteEveryNth(t, s, 7)
	var result struct {
		Tables []struct{ Missing int }
	}
	code, out := s.Program.Run(t, commandTimeout, testkit.Call{Args: []string{"verify", "--json"}, Config: s.Config})
	if err := json.Unmarshal([]byte(jsonOf(out)), &result); err != nil || code != 3 || len(result.Tables) != 1 || result.Tables[0].Missing != lost {
		t.Fatalf("%d messages were deleted; verify exited with code %d, %v\n%s", lost, code, err, out)
	}
	run(t, s, 0, "verify", "--repair")
	w.End()
	wantEachRowOnce(t, s)
	run(t, s, 0, "verify")
}

// jsonOf returns the JSON document in a command's output, which also contains its log.
func jsonOf(out string) string {
	from, to := -1, -1
	for i := range len(out) {
		if out[i] == '{' && (i == 0 || out[i-1] == '\n') && i+1 < len(out) && out[i+1] == '\n' && from < 0 {
			from = i
		}
		if out[i] == '}' && (i == 0 || out[i-1] == '\n') {
			to = i + 1
		}
	}
	if from < 0 || to < from {
		return out
	}
	return out[from:to]
}

func TestRepairWorksWithoutARunningBridge(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{})
	p := s.Start(t)
	w := load.Write(t, s.URL, 200, rand.Uint64())
	s.AwaitStored(t, 500)
	env.Stop(t, p)
	w.End()
	deleteEveryNth(t, s, 5)
	run(t, s, 0, "verify", "--repair")
	wantEachRowOnce(t, s)
}

// A stream rejects a lost row as a duplicate until its duplicate window has passed.
func TestRepairWaitsForTheDuplicateWindow(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: strings.Replace(env.Config, "duplicate_window: 2s", "duplicate_window: 8s", 1)})
	s.Start(t)
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', n, 'e', '{}' FROM generate_series(1, 20) n`)
	s.AwaitAll(t, time.Minute)
	lost := deleteEveryNth(t, s, 5)
	if out := run(t, s, 0, "verify", "--repair"); !strings.Contains(out, fmt.Sprintf("Published %d rows; 0 still missing", lost)) {
		t.Error(out)
	}
	wantEachRowOnce(t, s)
}

func TestConcurrentRepairIsRefused(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{})
	s.Start(t)
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', n, 'e', '{}' FROM generate_series(1, 100) n`)
	s.AwaitAll(t, time.Minute)
	deleteEveryNth(t, s, 2)
	before := stored(s)
	first := s.Program.Start(t, testkit.Call{Args: []string{"verify", "--repair", "--rate", "10"}, Config: s.Config})
	testkit.Eventually(t, time.Minute, func() bool { return stored(s) > before }, "the repair publishes messages")
	if out := run(t, s, 2, "verify", "--repair"); !strings.Contains(out, "another verify --repair or replay of this source is running") {
		t.Error(out)
	}
	if code := first.Wait(t, time.Minute); code != 0 {
		t.Errorf("the first repair exited with code %d:\n%s", code, first.Log())
	}
	wantEachRowOnce(t, s)
}

// A row that a repair cannot publish becomes an ordinary parked row.
func TestRowThatARepairCannotPublishIsParked(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{})
	s.Start(t)
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', n % 5, 'e', to_jsonb(repeat('x', 5000)) FROM generate_series(1, 20) n`)
	s.AwaitAll(t, time.Minute)
	lost := deleteEveryNth(t, s, 3)
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	small := stream.CachedInfo().Config
	small.MaxMsgSize = 2000
	if _, err := s.JS.UpdateStream(t.Context(), small); err != nil {
		t.Fatal(err)
	}
	out := run(t, s, 3, "verify", "--repair")
	if !strings.Contains(out, fmt.Sprintf("%d rows are not published", lost)) || strings.Count(out, "refused: public.outbox:") != lost ||
		!strings.Contains(out, "Every row that was checked is stored once") {
		t.Error(out)
	}
	small.MaxMsgSize = -1
	if _, err := s.JS.UpdateStream(t.Context(), small); err != nil {
		t.Fatal(err)
	}
	run(t, s, 0, "parked", "retry", "--all", "--timeout", "1m")
	wantEachRowOnce(t, s)
}
