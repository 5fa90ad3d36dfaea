package console

import (
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestConsoleShowsWhatStatusFinds(t *testing.T) {
	active := &slotmonitor.Bridge{Role: "active", Ready: true}
	stuck := &slotmonitor.Bridge{Role: "active", Ready: true, Problems: []health.Problem{{What: health.ProblemNATS}}}
	for want, facts := range map[string]condition.Facts{
		"ok": {Bridge: active},
		"bad; The slot does not exist any more, so events may be missing; No bridge is running": {Slot: &slotmonitor.Report{Level: slotmonitor.Critical}, HasCheckpoint: true},
		"warn; A capture trigger needs attention":                                               {Bridge: active, Captures: []string{"public.piers: its trigger is disabled"}},
		"bad; Events may be missing; No bridge answers":                                         {Gap: "the slot was lost"},
		"bad; The bridge cannot publish, because it cannot reach NATS":                          {Bridge: stuck},
		"bad; NATS cannot be reached":                                                           {Bridge: stuck, NATSErr: errors.New("refused")},
		"warn; A bridge is running, but its status cannot be read":                              {Slot: &slotmonitor.Report{Exists: true, Active: true, Level: slotmonitor.OK}},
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

func TestPartsHaveTheLevelOfTheirWorstFinding(t *testing.T) {
	const address = "127.0.0.1:9464"
	active := &slotmonitor.Bridge{Role: "active", Ready: true}
	stuck := func(what string) *slotmonitor.Bridge {
		return &slotmonitor.Bridge{Role: "active", Ready: true, Problems: []health.Problem{{What: what}}}
	}
	gap := &slotmonitor.Bridge{Role: "active", Ready: true, Parked: 1, Degraded: []health.Problem{{What: health.ProblemGap}}}
	lost := &slotmonitor.Report{Exists: true, Level: slotmonitor.Lost}
	retains := &slotmonitor.Report{Exists: true, Active: true, Level: slotmonitor.Warn, Reasons: []string{"the slot retains 2 GiB"}}
	drift := &slotmonitor.Report{Exists: true, Active: true, Level: slotmonitor.OK, Causes: []slotmonitor.Cause{{Kind: slotmonitor.CauseDrift}}}
	down := errors.New("down")
	for name, c := range map[string]struct {
		facts                  condition.Facts
		postgres, bridge, nats string
	}{
		"healthy":            {condition.Facts{Bridge: active}, "ok", "ok", "ok"},
		"gap and parked row": {condition.Facts{Bridge: gap}, "ok", "warn: 1 row is parked", "bad: Events may be missing"},
		"lost slot":          {condition.Facts{Slot: lost, BridgeUnknown: "dial tcp: refused"}, "bad: The slot is lost", "bad: no answer at " + address, "ok"},
		"other bridge":       {condition.Facts{OtherBridge: true, BridgeUnknown: address + " serves the bridge of source b"}, "ok", "bad: " + address + " serves the bridge of source b", "ok"},
		"retained WAL":       {condition.Facts{Bridge: active, Slot: retains}, "warn: The slot retains 2 GiB", "ok", "ok"},
		"capture":            {condition.Facts{Bridge: active, Captures: []string{"disabled"}}, "warn: A capture trigger needs attention", "ok", "ok"},
		"capture and drift":  {condition.Facts{Bridge: active, Captures: []string{"disabled"}, Slot: drift}, "bad: The publication leaves rows out", "ok", "ok"},
		"PostgreSQL down":    {condition.Facts{Bridge: active, PostgresErr: down}, "bad: cause", "ok", "ok"},
		"stream":             {condition.Facts{Bridge: active, StreamErrs: []error{down}}, "ok", "ok", "bad: A stream cannot be read"},
		"not stored":         {condition.Facts{Bridge: stuck(health.ProblemPublish)}, "ok", "ok", "bad: The bridge cannot publish, because NATS does not store its messages"},
		"NATS down":          {condition.Facts{Bridge: stuck(health.ProblemNATS), NATSErr: down}, "ok", "bad: The bridge cannot publish, because it cannot reach NATS", "bad: cause"},
	} {
		f := &c.facts
		f.Config = &config.Config{}
		out := statusJSON{
			Postgres: partJSON{Up: f.PostgresErr == nil, Text: "cause"}, Bridge: bridgePart(f, address),
			NATS: natsJSON{partJSON: partJSON{Up: f.NATSErr == nil, Text: "cause"}},
		}
		out.judgeParts(f)
		shown := func(p partJSON) string {
			if p.Level == isOK {
				return "ok"
			}
			return string(p.Level) + ": " + p.Text
		}
		got := [3]string{shown(out.Postgres), shown(out.Bridge.partJSON), shown(out.NATS.partJSON)}
		if want := [3]string{c.postgres, c.bridge, c.nats}; got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
