package condition

import (
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestEachOfSeveralTroublesIsNewsAndLastsWhileUnseen(t *testing.T) {
	troubled := Facts{
		Config: &config.Config{},
		Bridge: &slotmonitor.Bridge{Ready: true, Parked: 1, Degraded: []health.Problem{{What: "lock a"}, {What: "lock b"}, {What: health.ProblemGap}}},
		Unsent: []slotmonitor.Unsent{{Table: "a", Reason: "x"}, {Table: "b", Reason: "x"}, {Table: "a", Reason: "y"}},
		Consumers: &consumers.Digest{Problems: []consumers.Trouble{
			{Name: "a"}, {Name: "b"}, {Name: "a", Stream: "other"}, {Name: "a", Kind: consumers.HasLost},
		}},
	}
	const troubles = 11
	for name, bridge := range map[string]*slotmonitor.Bridge{
		"none":                nil,
		"a standby":           {Ready: true, Role: string(health.RoleStandby)},
		"a starting one":      {},
		"a failing one":       {Ready: true, Problems: []health.Problem{{What: health.ProblemNATS}}},
		"one without records": {Ready: true, ParkedUnknown: true},
	} {
		var w Watch
		keys := map[string]bool{}
		for minute := range int64(4) {
			troubled.Now = time.Unix(60*minute, 0)
			all, _ := w.Check(troubled)
			for _, f := range all {
				keys[f.Key] = true
			}
		}
		if len(keys) != troubles {
			t.Fatalf("the keys are %v, want %d", keys, troubles)
		}

		for minute := range int64(2) {
			all, _ := w.Check(Facts{Config: troubled.Config, Now: time.Unix(240+60*minute, 0), Bridge: bridge, Consumers: &consumers.Digest{Incomplete: true}})
			kept := slices.DeleteFunc(all, func(f alert.Finding) bool { return !keys[f.Key] })
			if len(kept) != troubles {
				t.Errorf("if %s answers, only these are left: %+v", name, kept)
			}
		}
	}
}
