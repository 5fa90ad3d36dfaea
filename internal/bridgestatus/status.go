// Package bridgestatus holds what a bridge and the commands that watch it share: the response of /status, its client, and the options of
// the slot monitor.
package bridgestatus

import (
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Status is the response of /status: the state of the bridge, and the last report of the slot monitor.
type Status struct {
	Bridge slotmonitor.Bridge `json:"bridge"`
	// Uptime is the age of the process in seconds, which shows a restart loop.
	Uptime slotmonitor.Number `json:"uptime_seconds"`
	// Slot is nil before the first report, and after a failed one.
	Slot        *slotmonitor.Report `json:"slot"`
	SlotUnknown string              `json:"slot_unknown,omitempty"`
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
