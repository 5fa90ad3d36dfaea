package condition

import (
	"encoding/json"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The literals are what a bridge serves at /status.
func TestTheStepFollowsTheCauseAndNotTheText(t *testing.T) {
	for want, served := range map[string]string{
		startStandby:         `{"what": "lookup", "cause": "commit_waits"}`,
		endLookupLock:        `{"what": "lookup", "cause": "postgres_lock"}`,
		"":                   `{"what": "session", "cause": "postgres_lock"}`,
		checkNATSWrites:      `{"what": "session", "cause": "timeout"}`,
		errorpolicy.MakeRoom: `{"what": "publish", "cause": "stream_full"}`,
	} {
		var p health.Problem
		if err := json.Unmarshal([]byte(served), &p); err != nil {
			t.Fatal(err)
		}
		if got := problem(p).Hint; got != want {
			t.Errorf("%s: got %q, want %q", served, got, want)
		}
	}
}

// The literal is what the last release serves at /status.
func TestAdviceForAGapIsCutOff(t *testing.T) {
	gap := health.Problem{What: "gap", Why: "rows; tidegate recover counts them, and with --yes publishes them and closes the gap"}
	if got := restriction(gap).Why; got != "rows" {
		t.Errorf("the advice for a gap is not cut off: %q", got)
	}
}

func TestFullNATSIsReportedOnce(t *testing.T) {
	full := &publish.AckError{Code: 503, ErrCode: 10077}
	bridge := &slotmonitor.Bridge{Problems: []health.Problem{
		{What: health.ProblemCheckpoint, Why: errorpolicy.Describe(full), Cause: errorpolicy.Cause(full)},
		{What: health.ProblemPublish, Why: instance.Refusal(publish.ReasonStreamFull, "OUTBOX"), Cause: publish.ReasonStreamFull},
	}}
	if all := ByUrgency(&Facts{Config: &config.Config{}, Bridge: bridge}); len(all) != 1 || all[0].Hint != errorpolicy.MakeRoom {
		t.Errorf("got %+v", all)
	}
}

func TestOutageOfNATSIsNotTakenForAFullDisk(t *testing.T) {
	bridge := &slotmonitor.Bridge{NATSDown: "EOF", Problems: []health.Problem{
		{What: health.ProblemCheckpoint, Why: "context deadline exceeded"},
		{What: health.ProblemNATS, Why: "NATS is not connected: EOF"},
		{What: health.ProblemSession, Why: "write key poll.app.x.0 of bucket tidegate_parked: context deadline exceeded", Cause: publish.ReasonTimeout},
	}}
	if all := ByUrgency(&Facts{Config: &config.Config{}, Bridge: bridge}); len(all) != 1 || all[0].Hint != restartNATS {
		t.Errorf("got %+v", all)
	}
}
