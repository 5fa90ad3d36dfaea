package condition

import (
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

func TestNextStepAddressesTheCause(t *testing.T) {
	cfg := &config.Config{}
	cfg.Monitor.Warn.Age = time.Minute
	cfg.Monitor.Critical.Age = time.Hour
	ready := &slotmonitor.Bridge{Ready: true}
	old := &slotmonitor.Backlog{Age: 3600}
	filling := func(cause slotmonitor.Kind) *slotmonitor.Report {
		return &slotmonitor.Report{
			Exists: true, Active: cause != slotmonitor.CauseBridgeDown, Level: slotmonitor.Critical,
			LimitFrom: "monitor.wal_limit", Reasons: []string{"85% is used"}, Causes: []slotmonitor.Cause{{Kind: cause}},
		}
	}
	for want, facts := range map[string]Facts{
		"tidegate run; if it has ended": {Slot: filling(slotmonitor.CauseBridgeDown)},
		"tidegate run; if it runs":      {Backlog: old},
		"tidegate recover":              {Slot: filling(slotmonitor.CauseDrift)},
		"--bridge":                      {Slot: filling(slotmonitor.CauseOtherSlot)},
		"raise monitor.wal_limit":       {Bridge: ready, Slot: filling(slotmonitor.CauseOtherSlot)},
		"pg_terminate_backend":          {Bridge: ready, Slot: filling(slotmonitor.CauseTransaction)},
		"ROLLBACK PREPARED":             {Bridge: ready, Slot: filling(slotmonitor.CausePrepared)},
		"NATS is running":               {Bridge: &slotmonitor.Bridge{Ready: true, NATSDown: "refused"}, Slot: filling(slotmonitor.CauseNATSDown)},
		"tidegate parked":               {Bridge: &slotmonitor.Bridge{Ready: true, Parked: 1}, Backlog: old},
		"holds the lock":                {Bridge: &slotmonitor.Bridge{Ready: true, Degraded: []health.Problem{{What: "lock on outbox"}}}, Backlog: old},
		"pg_blocking_pids":              {Bridge: &slotmonitor.Bridge{PostgresFault: "lock", Problems: []health.Problem{{What: health.ProblemSession}}}},
		"create a consumer":             {Bridge: &slotmonitor.Bridge{Problems: []health.Problem{{What: health.ProblemConsumers}}}},
	} {
		facts.Config = cfg
		got := ByUrgency(&facts)[0].Next()
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want a step with %q", got, want)
		}
	}
}

func TestWhatIsWrongAndHowUrgentItIs(t *testing.T) {
	type findings map[Kind]slotmonitor.Level
	const warn, critical = slotmonitor.Warn, slotmonitor.Critical
	cfg := &config.Config{}
	cfg.Monitor.Warn.Age = time.Minute
	cfg.Monitor.Critical.Age = time.Hour
	ready := &slotmonitor.Bridge{Ready: true}
	parking := &slotmonitor.Bridge{Ready: true, Parked: 1}
	held := &slotmonitor.Report{Exists: true, Active: true, Level: slotmonitor.OK}
	missing := &slotmonitor.Report{Level: critical}
	lost := &slotmonitor.Report{Exists: true, Level: slotmonitor.Lost}
	refused := errors.New("connection refused")
	restricted := func(what string) *slotmonitor.Bridge {
		return &slotmonitor.Bridge{Ready: true, Degraded: []health.Problem{{What: health.ProblemTables}, {What: what}}}
	}
	aged := func(seconds slotmonitor.Number) *slotmonitor.Backlog { return &slotmonitor.Backlog{Age: seconds} }

	for _, c := range []struct {
		name  string
		facts Facts
		want  findings
	}{
		{"a ready bridge with its slot is healthy", Facts{Bridge: ready, Slot: held}, nil},
		{"a bridge that does not answer may run elsewhere", Facts{}, findings{NoBridge: warn}},
		{"a held slot shows that a bridge runs", Facts{Slot: held}, findings{BridgeUnreachable: warn}},
		{"a bridge that is not ready and has no problem is starting", Facts{Bridge: &slotmonitor.Bridge{}}, findings{Starting: warn}},
		{"a ready bridge shows that PostgreSQL is up", Facts{Bridge: ready, PostgresErr: refused}, findings{PostgresDown: warn}},
		{"without a bridge, nothing shows that", Facts{PostgresErr: refused}, findings{PostgresDown: critical, NoBridge: warn}},
		{"without slot and checkpoint, nothing has started", Facts{Slot: missing, NoCheckpoint: true}, findings{NotStarted: critical, NoBridge: warn}},
		{"an unread checkpoint does not prove a first start", Facts{Slot: missing}, findings{SlotMissing: critical, NoBridge: warn}},
		{"a lost slot has a level of its own", Facts{Bridge: ready, Slot: lost}, findings{SlotLost: slotmonitor.Lost}},
		{"a young backlog is normal", Facts{Bridge: ready, Backlog: aged(59)}, nil},
		{"a backlog warns from its first limit on", Facts{Bridge: ready, Backlog: aged(60)}, findings{Backlog: warn}},
		{"a backlog is critical from its second limit on", Facts{Bridge: ready, Backlog: aged(3600)}, findings{Backlog: critical}},
		{"a parked row may explain an old backlog", Facts{Bridge: parking, Backlog: aged(3600)}, findings{Backlog: warn, Parked: warn}},
		{"a burst of parked rows warns", Facts{Bridge: &slotmonitor.Bridge{Ready: true, Parked: 9, OnlyParking: 119}}, findings{Parked: warn}},
		{"lasting parking is critical", Facts{Bridge: &slotmonitor.Bridge{Ready: true, Parked: 9, OnlyParking: 120}}, findings{Parked: critical}},
		{"parked rows that cannot be read are not green", Facts{Bridge: ready, ParkedUnknown: "denied"}, findings{Restriction: warn}},
		{"an open gap warns", Facts{Bridge: ready, Gap: "the slot was lost"}, findings{GapOpen: warn}},
		{"rows that the slot passed over are critical", Facts{Bridge: ready, Unsent: []slotmonitor.Unsent{{Reason: rowstate.PassedOver}}}, findings{Unsent: critical}},
		{"a suspended table is critical", Facts{Bridge: ready, Tables: []changes.Status{{State: changes.Suspended}}}, findings{Table: critical}},
		{"a second table counts too", Facts{Bridge: ready, Tables: []changes.Status{{}, {State: changes.Incomplete}}}, findings{Table: warn}},
		{"a table that is being added warns", Facts{Bridge: ready, Tables: []changes.Status{{State: changes.Adding}}}, findings{Table: warn}},
		{"tables that cannot be read are not green", Facts{Bridge: ready, TablesUnknown: "denied"}, findings{Table: warn}},
		{"a failing capture hides no gap", Facts{Bridge: ready, Captures: []string{"ended"}, Gap: "rows"}, findings{CaptureFails: warn, GapOpen: warn}},
		{"a slot that cannot be decoded is critical", Facts{Bridge: ready, Undecodable: "damaged"}, findings{SlotUndecodable: critical}},
		{"both servers can be down", Facts{Bridge: ready, NATSErr: refused, PostgresErr: refused}, findings{NATSDown: critical, PostgresDown: warn}},
		{"a standby sees a standstill", Facts{Bridge: restricted(health.ProblemActive)}, findings{RowsWait: critical}},
		{"parked rows without a number warn", Facts{Bridge: restricted(health.ProblemParked)}, findings{Restriction: warn}},
		{"a postponed copy warns", Facts{Bridge: ready, Tables: []changes.Status{{State: changes.Postponed}}}, findings{Table: warn}},
	} {
		c.facts.Config = cfg
		got := findings{}
		for _, found := range Judge(&c.facts) {
			got[found.Kind] = found.Level
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}

		if c.facts.Bridge == ready { // what is urgent stays so when the bridge stops
			c.facts.Bridge = nil
			clear(got)
			for _, found := range Judge(&c.facts) {
				got[found.Kind] = found.Level
			}
			for kind, level := range c.want {
				if level != warn && got[kind] != level {
					t.Errorf("%s: without a bridge, got %v", c.name, got)
				}
			}
		}
	}
}

func TestForecastStaysCriticalAfterAStandstill(t *testing.T) {
	var w Watch
	for minute := range 20 {
		r := &slotmonitor.Report{Slot: "tidegate", Exists: true, Active: true, Level: slotmonitor.Warn, Reasons: []string{"a forecast"}}
		if minute >= 10 {
			r.Level = slotmonitor.Critical
		}
		if minute < 13 {
			r.Backlog = &slotmonitor.Backlog{Rows: 1, Age: slotmonitor.Number(1 + 60*minute)}
		}

		all, _ := w.Check(Facts{Config: &config.Config{}, Now: time.Unix(int64(60*minute), 0), Slot: r, Bridge: &slotmonitor.Bridge{Ready: true}})
		if critical := all[0].Level == alert.Critical; critical != (minute >= 8) {
			t.Errorf("minute %d: %+v", minute, all)
		}
	}
}
