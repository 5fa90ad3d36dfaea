package condition

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestRoomMisleadsOnlyFarFromTheLimitWhileOthersFillTheDisk(t *testing.T) {
	var limits slotmonitor.Limits
	limits.Warn.Used = 0.5
	failing := &slotmonitor.Server{Archiver: &slotmonitor.Archiver{Retained: 1 << 30}}

	for name, c := range map[string]struct {
		slot   slotmonitor.Report
		server *slotmonitor.Server
		want   bool
	}{
		"unknown server":   {slotmonitor.Report{Used: 0.1}, nil, false},
		"healthy server":   {slotmonitor.Report{Used: 0.1}, &slotmonitor.Server{}, false},
		"failing archiver": {slotmonitor.Report{Used: 0.1}, failing, true},
		"near the limit":   {slotmonitor.Report{Used: 0.5}, failing, false},
	} {
		if got := RoomMisleads(&c.slot, c.server, limits); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
