// Package bridgestatus holds what a bridge and the commands that watch it share: the response of /status, its client, and the options of
// the slot monitor.
package bridgestatus

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Status is the response of /status: the state of the bridge, and the last report of the slot monitor.
type Status struct {
	Bridge slotmonitor.Bridge `json:"bridge"`
	// Now is the time by the bridge's clock. Ask uses it to convert the times from which callers compute ages.
	Now time.Time `json:"now,omitzero"`
	// Uptime is the age of the process in seconds, which shows a restart loop.
	Uptime slotmonitor.Number `json:"uptime_seconds"`
	// Slot is nil before the first report, and after a failed one.
	Slot        *slotmonitor.Report `json:"slot"`
	SlotUnknown string              `json:"slot_unknown,omitempty"`
	// SlotAge is how long ago Slot was read. The time in Slot is by the database's clock.
	SlotAge slotmonitor.Number `json:"slot_age_seconds,omitempty"`
	// Server is set together with Slot.
	Server *slotmonitor.Server `json:"server,omitempty"`
	// Backlog is set by a polling source, which has no slot.
	Backlog *slotmonitor.Backlog `json:"backlog,omitempty"`
	// Tables is set only while the bridge is active.
	Tables []changes.Status `json:"tables,omitempty"`
	// Unsent counts the rows that nothing will publish. It is set only while the bridge is active.
	Unsent []slotmonitor.Unsent `json:"unsent,omitempty"`
	// Skipped is the last value of unsent.Counter.Skipped.
	Skipped []slotmonitor.Unsent `json:"skipped,omitempty"`
	// Uncounted has a sentence for each outbox whose part of Unsent is unknown or out of date.
	Uncounted []string `json:"uncounted,omitempty"`
	// Verified is set while the bridge is active with a slot.
	Verified []records.Verification `json:"verified,omitempty"`
	// Consumers is set while the bridge is active, once it has read them.
	Consumers *consumers.Digest `json:"consumers,omitempty"`
}

// useClock converts the times of problems and consumers to the clock of another machine, on which it is now. Differences that the
// time of a request can explain are left alone.
func (s *Status) useClock(now time.Time) {
	ahead := now.Sub(s.Now).Round(time.Second)
	if s.Now.IsZero() || ahead.Abs() <= askTimeout {
		return
	}
	convert := func(t *time.Time) {
		if !t.IsZero() {
			*t = t.Add(ahead)
		}
	}
	for _, problems := range [][]health.Problem{s.Bridge.Problems, s.Bridge.Degraded} {
		for i := range problems {
			convert(&problems[i].Since)
		}
	}
	if s.Consumers != nil {
		convert(&s.Consumers.At)
	}
}
