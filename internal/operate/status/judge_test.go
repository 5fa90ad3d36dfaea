package status

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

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
		{"parked rows that cannot be read are not green", Facts{Bridge: ready, ParkedUnknown: "denied"}, findings{Restriction: warn}},
		{"an open gap warns", Facts{Bridge: ready, Gap: "the slot was lost"}, findings{GapOpen: warn}},
		{"rows that the slot passed over are critical", Facts{Bridge: ready, Unsent: []slotmonitor.Unsent{{Reason: rowstate.PassedOver}}}, findings{Unsent: critical}},
		{"a suspended table is critical", Facts{Bridge: ready, Tables: []changes.Status{{State: changes.Suspended}}}, findings{Table: critical}},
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
	}
}
