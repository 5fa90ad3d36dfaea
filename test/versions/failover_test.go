package versions_test

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

const slotName = "tidegate"

// run runs a command with the system's configuration, requires an exit code, and returns the output.
func run(t *testing.T, s *env.System, want int, args ...string) string {
	t.Helper()
	code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: args, Config: s.Config})
	if code != want {
		t.Fatalf("%v exited with code %d, want %d:\n%s", args, code, want, out)
	}
	return out
}

// continueAfterFailover checks that the bridge continues on the promoted server. If the standby has no slot, the bridge must
// report the gap, and a replay closes it.
func continueAfterFailover(t *testing.T, s *env.System, p *testkit.Process) *testkit.Process {
	t.Helper()
	if s.PG.SyncsSlots(t) {
		return p
	}
	if code := p.Wait(t, timeout); code != exitcode.SlotLost || !strings.Contains(p.Log(), "events committed after") {
		t.Fatalf("the bridge ended with %d, not %d, or does not name the gap", code, exitcode.SlotLost)
	}
	run(t, s, exitcode.OK, "replay", "--missing")
	return s.Start(t)
}

// wantRefusal checks that the bridge refuses the promoted server, with reason in the error, and returns the output of
// accept. Without the slot, this is only noticed after a replay has created one.
func wantRefusal(t *testing.T, s *env.System, p *testkit.Process, reason string) (found string) {
	t.Helper()
	code, output := p.Wait(t, timeout), p.Log()
	if !s.PG.SyncsSlots(t) {
		if code != exitcode.SlotLost {
			t.Fatalf("the bridge ended with %d, not %d", code, exitcode.SlotLost)
		}
		code, output = exitcode.Drift, run(t, s, exitcode.Drift, "replay", "--missing")
	}
	if code != exitcode.Drift || !strings.Contains(output, reason) {
		t.Fatalf("exit code %d, want %d and %q", code, exitcode.Drift, reason)
	}
	return run(t, s, exitcode.Found, "accept", "--json")
}

// acceptAndStart accepts the state of the promoted server, and starts the bridge.
func acceptAndStart(t *testing.T, s *env.System) *testkit.Process {
	t.Helper()
	run(t, s, exitcode.OK, "accept", "--yes")
	if !s.PG.SyncsSlots(t) {
		run(t, s, exitcode.OK, "replay", "--missing")
	}
	return s.Start(t)
}

// With parkingConfig, a row with a forbidden header cannot be published. Without the mapping of headers, the row can.
const (
	parkingConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX, columns: {headers: headers}}]
nats: {url: "{{.NATS}}"}
`
	insertUnpublishable = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
		VALUES ('order', '0', 'placed', '{}', '{"Nats-Rollup": "all"}')`
)

func awaitParked(t *testing.T, s *env.System, n int) {
	t.Helper()
	testkit.Eventually(t, timeout, func() bool {
		return len(env.Parked(t, s.NATS.URL(), env.Source)) >= n
	}, "%d rows are parked", n)
}

// release publishes the parked row, and the rows that wait behind it.
func release(t *testing.T, s *env.System, p *testkit.Process) {
	t.Helper()
	env.Stop(t, p)
	s.Config = strings.Replace(s.Config, "{headers: headers}", `{headers: ""}`, 1)
	p = s.Start(t)
	run(t, s, exitcode.OK, "parked", "retry", "--aggregate", "order/0")
	wantClean(t, s)
	env.Stop(t, p)
}

func TestFailoverUnderLoadLosesNothing(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{Config: parkingConfig})
	standby := s.AddStandby(t)
	p := s.Start(t)
	s.PG.AwaitSlot(t, standby, slotName)
	mode := testkit.Fast // without synchronized slots, a standby may lack published events after a crash
	expects := "before PostgreSQL 17 a promoted standby has no slot"
	if s.PG.SyncsSlots(t) {
		mode, expects = testkit.Immediate, "the slot is synchronized, and waits for standby"
	}
	s.Role.Expect("$SYS.REQ.USER.INFO") // doctor requests this, but does not need it
	if _, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"doctor", "--all"}, Config: s.Config}); !strings.Contains(out, expects) {
		t.Errorf("doctor does not print %q:\n%s", expects, out)
	}
	w := load.Write(t, s.URL, 100, 1)
	s.AwaitStored(t, 300)
	testkit.Exec(t, s.URL, insertUnpublishable)
	awaitParked(t, s, 1)
	s.FailOver(t, standby, mode)
	p = continueAfterFailover(t, s, p)
	s.AwaitStored(t, 300)
	w.End()
	release(t, s, p)
}

func TestEventsMissingOnThePromotedStandbyAreListed(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{})
	standby := s.AddStandby(t)
	p := s.Start(t)
	insert(t, s, 100)
	s.AwaitAll(t, timeout)
	s.AwaitConfirmed(t, timeout)
	s.PG.AwaitSlot(t, standby, slotName)
	s.DetachStandby(t, standby)
	for range 10 {
		insert(t, s, 100)
	}
	s.AwaitAll(t, timeout)
	s.AwaitConfirmed(t, timeout)
	lost := testkit.Column[string](t, s.URL, "SELECT 'app/public.outbox/' || id FROM outbox ORDER BY seq DESC LIMIT 1000")

	s.FailOver(t, standby, testkit.Immediate)
	out := wantRefusal(t, s, p, "the streams hold 1000 events that this server does not have")
	var found struct {
		Events []struct {
			ID string `json:"msg_id"`
		}
	}
	result := regexp.MustCompile(`(?ms)^\{$.*^\}$`).FindString(out) // out also has the log
	if err := json.Unmarshal([]byte(result), &found); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var listed []string
	for _, e := range found.Events {
		listed = append(listed, e.ID)
	}
	slices.Sort(lost)
	slices.Sort(listed)
	if !slices.Equal(lost, listed) {
		t.Errorf("%d events are listed, of %d that were lost", len(listed), len(lost))
	}
	insert(t, s, 100)
	p = acceptAndStart(t, s)
	insert(t, s, 100)
	testkit.Eventually(t, timeout, func() bool { return s.Compare(t).Missing == 0 }, "every row is stored")
	if report := s.Compare(t); report.Extra != len(lost) || report.Duplicate+report.OutOfOrder != 0 {
		t.Error(report)
	}
	env.Stop(t, p)
}

func TestParkedRowMissingOnThePromotedStandbyIsDiscarded(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{Config: parkingConfig})
	standby := s.AddStandby(t)
	p := s.Start(t)
	insert(t, s, 10)
	s.AwaitAll(t, timeout)
	s.PG.AwaitSlot(t, standby, slotName)
	s.DetachStandby(t, standby)
	testkit.Exec(t, s.URL, insertUnpublishable)
	awaitParked(t, s, 1)
	s.AwaitConfirmed(t, timeout)

	s.FailOver(t, standby, testkit.Immediate)
	found := wantRefusal(t, s, p, "this server does not have")
	if id := env.Parked(t, s.NATS.URL(), env.Source)[0].ID; !strings.Contains(found, "public.outbox:"+id) {
		t.Errorf("row %s is not listed:\n%s", id, found)
	}
	p = acceptAndStart(t, s)
	insert(t, s, 10)
	wantClean(t, s)
	env.Stop(t, p)
}
