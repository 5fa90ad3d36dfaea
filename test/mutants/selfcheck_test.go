//go:build mutants

package mutants_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// Each of these bugs silently drops the rows of one aggregate. The bridge's verification must report them.
func TestTheBridgeCatchesItsOwnBugs(t *testing.T) {
	program := testkit.ProgramAt(t, buildWithBugs(t).pathOf("tidegate"))
	for _, bugName := range []string{"the receiver drops a row", "the preparer drops a row", "the loop drops a row"} {
		t.Run(bugName, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Config: env.Config + "slot: {verify_interval: 1s}", Program: program})
			s.Env = map[string]string{bugEnv: bugName}
			wantDroppedRowReported(t, s)
		})
	}
}

func wantDroppedRowReported(t *testing.T, s *env.System) {
	const insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', unnest($1::text[]), 'Made'"
	command := func(args ...string) string {
		t.Helper()
		code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: args, Config: s.Config})
		if code != 0 && args[0] != "status" {
			t.Fatalf("tidegate %v exits with %d:\n%s", args, code, out)
		}
		return out
	}
	bridge := s.Start(t)
	awaitStatus := func(want string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool {
			return strings.Contains(command("status", "--bridge", strings.TrimPrefix(bridge.URL(""), "http://")), want)
		}, "status says %q", want)
	}
	testkit.Exec(t, s.URL, insert, []string{"a", "a", "b", "c", "c"})
	id := testkit.Value[string](t, s.URL, "SELECT id::text FROM outbox WHERE aggregate_id = 'b'")
	records, err := s.NATS.Connect(t).SubscribeSync("$KV.tidegate_parked.answer.app.verified.*") // each round writes one
	must(t, err)
	records.NextMsg(testkit.Patience(time.Minute))
	second, err := records.NextMsg(testkit.Patience(time.Minute))
	if err != nil || !strings.Contains(string(second.Data), fmt.Sprintf(`"ids":[%q]`, id)) {
		t.Fatalf("two rounds have not reported exactly row %s: %v", id, err)
	}
	awaitStatus("1 row of public.outbox is not published")
	if n := bridge.Metric(t, "tidegate_unsent_rows", `reason="missing"`); n != 1 {
		t.Errorf("the metric counts %v rows", n)
	}
	command("recover", "--yes")
	if stored, _ := s.Stored(); int(stored) != s.Rows(t) {
		t.Fatalf("%d rows have %d messages", s.Rows(t), stored)
	}
	command("verify")
	awaitStatus("OK")

	testkit.Exec(t, s.URL, insert, []string{"a", "a"})
	awaitStatus("2 new rows were found in the stream")
	if bridge.Metric(t, "tidegate_verified_timestamp_seconds") == 0 {
		t.Error("the metric shows no evidence")
	}
}
