package status

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The literals are what releases serve at /status.
func TestProblemsOfAReleasedBridgeAreUnderstood(t *testing.T) {
	for want, p := range map[string]health.Problem{
		startStandby:         {What: "lookup", Why: "commit of xid 731 waits for a synchronous standby"},
		checkNATSDisk:        {What: "session", Why: "write key poll.app.x.0 of bucket tidegate_parked: context deadline exceeded"},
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

func TestBridgeOfAnotherSourceIsToldFromNone(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(relay.Status{Bridge: slotmonitor.Bridge{Source: "other"}})
	}))
	defer server.Close()
	var f Facts
	_, err := Ask(t.Context(), &config.Config{}, server.URL)
	if f.setUnanswered(err); !f.OtherBridge {
		t.Errorf("another bridge: %+v", f)
	}
	if f.setUnanswered(errors.New("refused")); f.OtherBridge {
		t.Errorf("no bridge: %+v", f)
	}
}

func TestMonitorIsNotTakenForABridge(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(map[string]any{"slots": nil})
	}))
	defer server.Close()
	cfg := &config.Config{}
	cfg.Source.Name = "app"

	if _, err := Ask(t.Context(), cfg, server.URL); err == nil || !strings.Contains(err.Error(), "is no bridge") {
		t.Errorf("got %v", err)
	}
}
