package condition

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The literals are what the last release serves at /status.
func TestProblemsOfAReleasedBridgeAreUnderstood(t *testing.T) {
	for want, p := range map[string]health.Problem{
		startStandby:         {What: "lookup", Why: "commit of xid 731 waits for a synchronous standby"},
		endLookupLock:        {What: "lookup", Why: "geometry look-up: lock timeout: public.features is locked by pid 7"},
		"":                   {What: "lookup", Why: `geometry look-up: could not access file "$libdir/postgis-2.5": No such file or directory`},
		checkNATSWrites:      {What: "session", Why: "write key poll.app.x.0 of bucket tidegate_parked: context deadline exceeded"},
		errorpolicy.MakeRoom: {What: "publish", Why: "the stream does not accept messages: stream_full in OUTBOX"},
	} {
		if got := problem(p).Hint; got != want {
			t.Errorf("%+v: got %q, want %q", p, got, want)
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
		{What: health.ProblemCheckpoint, Why: errorpolicy.Describe(full)},
		{What: health.ProblemPublish, Why: instance.Refusal(publish.ReasonStreamFull, "OUTBOX")},
	}}
	if all := ByUrgency(&Facts{Config: &config.Config{}, Bridge: bridge}); len(all) != 1 || all[0].Hint != errorpolicy.MakeRoom {
		t.Errorf("got %+v", all)
	}
}

func TestOutageOfNATSIsNotTakenForAFullDisk(t *testing.T) {
	bridge := &slotmonitor.Bridge{NATSDown: "EOF", Problems: []health.Problem{
		{What: health.ProblemCheckpoint, Why: "context deadline exceeded"},
		{What: health.ProblemNATS, Why: "NATS is not connected: EOF"},
		{What: health.ProblemSession, Why: "write key poll.app.x.0 of bucket tidegate_parked: context deadline exceeded"},
	}}
	if all := ByUrgency(&Facts{Config: &config.Config{}, Bridge: bridge}); len(all) != 1 || all[0].Hint != restartNATS {
		t.Errorf("got %+v", all)
	}
}
