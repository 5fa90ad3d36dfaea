package selfcheck_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// bugs lists edits of the bridge. Each adds code after a text, which silently drops a row from the slot whose aggregate is named like the stage.
var bugs = []struct{ stage, file, after, code string }{
	{"receiver", "../wal/pipeline/receiver.go", "func (s *receiver) insert(m *decoder.Message) error {", `if string(m.New[3].Data) == "receiver" { return nil }`},
	{"preparer", "../instance/prepare.go", "SkipStored(r *inflight.Row) bool {", `if string(r.Event.AggregateID) == "preparer" && !r.Pub.OutOfOrder { r.Pub.Done = true; return true }`},
	{"publisher", "../wal/pipeline/loop.go", "dispatch(it inflight.Item, now time.Time) bool {", `if it.Row != nil && string(it.Row.Event.AggregateID) == "publisher" { it.Row.Pub.Done = true }`},
}

func buildWithBugs(t *testing.T) *testkit.Program {
	dir, overlay := t.TempDir(), map[string]string{}
	for _, bug := range bugs {
		path, _ := filepath.Abs(bug.file)
		data, err := os.ReadFile(path)
		if err != nil || strings.Count(string(data), bug.after) != 1 {
			t.Fatalf("%s must contain %q once: %v", bug.file, bug.after, err)
		}
		overlay[path] = filepath.Join(dir, bug.stage+".go")
		os.WriteFile(overlay[path], []byte(strings.Replace(string(data), bug.after, bug.after+"\n"+bug.code, 1)), 0o600)
	}
	list, _ := json.Marshal(map[string]any{"Replace": overlay})
	os.WriteFile(filepath.Join(dir, "overlay.json"), list, 0o600)
	program := filepath.Join(dir, "tidegate")
	out, err := exec.Command("go", "build", "-ldflags=-s", "-overlay", filepath.Join(dir, "overlay.json"), "-o", program, "../../../cmd/tidegate").CombinedOutput()
	if err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	return testkit.ProgramAt(t, program)
}

func TestTheBridgeCatchesItsOwnBugs(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + "slot: {verify_interval: 1s}", Program: buildWithBugs(t)})
	bridge := s.Start(t)
	awaitStatus := func(want string) {
		t.Helper()
		testkit.Eventually(t, timeout, func() bool {
			return strings.Contains(command(t, s, nil, "status", "--bridge", strings.TrimPrefix(bridge.URL(""), "http://")), want)
		}, "status says %q", want)
	}
	spy := s.NATS.Connect(t)
	for _, bug := range bugs {
		testkit.Exec(t, s.URL, insertSQL("order", "a", 2)+insertSQL("order", bug.stage, 1)+insertSQL("order", "b", 2))
		id := testkit.Value[string](t, s.URL, "SELECT id::text FROM outbox WHERE aggregate_id = $1", bug.stage)
		records, _ := spy.SubscribeSync("$KV.tidegate_parked.answer.app.verified.*") // each round writes one
		records.NextMsg(testkit.Patience(timeout))
		second, err := records.NextMsg(testkit.Patience(timeout))
		if err != nil || !strings.Contains(string(second.Data), fmt.Sprintf(`"ids":[%q]`, id)) {
			t.Fatalf("%s: two rounds have not reported exactly row %s: %v", bug.stage, id, err)
		}
		awaitStatus("1 row of public.outbox is not published")
		if n := bridge.Metric(t, "tidegate_unsent_rows", `reason="missing"`); n != 1 {
			t.Errorf("%s: the metric counts %v rows", bug.stage, n)
		}
		command(t, s, nil, "recover", "--yes")
		if stored, _ := s.Stored(); int(stored) != s.Rows(t) {
			t.Fatalf("%s: %d rows have %d messages", bug.stage, s.Rows(t), stored)
		}
		command(t, s, nil, "verify")
		awaitStatus("OK")
	}
	testkit.Exec(t, s.URL, insertSQL("order", "a", 2))
	awaitStatus("2 new rows were found in the stream")
	if bridge.Metric(t, "tidegate_verified_timestamp_seconds") == 0 {
		t.Error("the metric shows no evidence")
	}
}
