package monitor

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestOldOrParkedRowsAreCriticalOnlyIfEventsWait(t *testing.T) {
	cfg := &config.Config{}
	cfg.Monitor.Warn.Age = time.Minute
	cfg.Monitor.Critical.Age = 15 * time.Minute
	cfg.Park.MaxRows = 10_000

	for name, c := range map[string]struct {
		bridge   slotmonitor.Bridge
		backlog  slotmonitor.Backlog
		critical bool
	}{
		"backdated":           {backlog: slotmonitor.Backlog{Age: 7200, Waited: 20}},
		"backdated and stuck": {backlog: slotmonitor.Backlog{Age: 7200, Waited: 900}, critical: true},
		"parked":              {bridge: slotmonitor.Bridge{Parked: 9}},
		"all are parked":      {bridge: slotmonitor.Bridge{Parked: 9, OnlyParking: 120}, critical: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.bridge.Ready = true
			seen := Check{Answer: &bridgestatus.Status{Bridge: c.bridge}, Backlog: &c.backlog}
			j := NewJudge(cfg, slotmonitor.Limits{})
			j.Findings(seen)
			<-time.After(8 * time.Minute)

			all, _ := j.Findings(seen)
			if slices.ContainsFunc(all, func(f alert.Finding) bool { return f.Level == alert.Critical }) != c.critical {
				t.Errorf("%s: got %+v", name, all)
			}
		})
	}
}
