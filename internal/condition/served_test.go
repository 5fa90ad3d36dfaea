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

// The literals are what the last release serves at /status. It sends no cause.
func TestProblemsOfAReleasedBridgeGetTheGeneralStep(t *testing.T) {
	for _, p := range []health.Problem{
		{What: "lookup", Why: "commit of xid 731 waits for a synchronous standby"},
		{What: "lookup", Why: "geometry look-up: lock timeout: public.features is locked by pid 7"},
		{What: "session", Why: "write key poll.app.x.0 of bucket tidegate_parked: context deadline exceeded"},
		{What: "publish", Why: "the stream does not accept messages: stream_full in OUTBOX"},
	} {
		got, general := problem(p), problem(health.Problem{What: p.What})
		if got.Next() == "" || got.Next() != general.Next() || got.Why != p.Why || got.Level != slotmonitor.Critical {
			t.Errorf("%+v: got %+v", p, got)
		}
	}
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
