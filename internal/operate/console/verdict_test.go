package console

import (
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestConsoleShowsWhatStatusFinds(t *testing.T) {
	active := &slotmonitor.Bridge{Role: "active"}
	stuck := &slotmonitor.Bridge{Role: "active", Problems: []health.Problem{{What: health.ProblemNATS}}}
	for want, facts := range map[string]status.Facts{
		"ok": {Bridge: active},
		"warn; A capture trigger needs attention":                  {Bridge: active, Captures: []string{"public.piers: its trigger is disabled"}},
		"bad; No bridge is running; A gap is open":                 {Gap: "the slot was lost"},
		"bad; The bridge cannot publish: nats":                     {Bridge: stuck},
		"bad; NATS cannot be reached":                              {Bridge: stuck, NATSErr: errors.New("refused")},
		"warn; A bridge is running, but its status cannot be read": {Slot: &slotmonitor.Report{Exists: true, Active: true, Level: slotmonitor.OK}},
	} {
		facts.Config = &config.Config{}
		v := verdictOf(&facts)
		got := string(v.Level)
		for _, f := range v.Findings {
			got += "; " + f.Title
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
