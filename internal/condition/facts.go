package condition

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Facts is what was read of a source and its bridge.
type Facts struct {
	Config *config.Config
	Limits slotmonitor.Limits
	// Now is the time of the look.
	Now time.Time

	Bridge        *slotmonitor.Bridge // nil if none answers
	BridgeUnknown string
	OtherBridge   bool                 // one of another source or slot has answered
	ParkedUnknown string               // why the numbers of parked rows in Bridge mean nothing
	Slot          *slotmonitor.Report  // nil with polling, and after PostgresErr
	Server        *slotmonitor.Server  // nil if it was not read
	Backlog       *slotmonitor.Backlog // only with polling
	PostgresErr   error
	Locks         pgsession.TableLocks // on outboxes. Backlog leaves out those that cannot be read
	Unread        map[string]error     // why polled outboxes cannot be read, by their names. Backlog leaves them out
	Undecodable   string               // why PostgreSQL cannot decode the slot, if a trial has shown that
	Tables        []changes.Status
	TablesUnknown string
	Captures      []string // what is wrong with each capture that has ended or fails
	Gap           string   // the open gap, if no bridge reports it
	Unsent        []slotmonitor.Unsent
	// CapturesUnknown says what this process has waited for in vain, when it read the captures. It is no finding.
	CapturesUnknown string
	// NoCheckpoint and HasCheckpoint are read only if no active bridge answers. Neither is set if NATS cannot be read.
	NoCheckpoint, HasCheckpoint bool

	// JetStreamFault is what this process has found. It asks only if the bridge has a problem, and names no fault itself.
	JetStreamFault natsfault.Fault
	// StoredErr is why this process could not read from NATS what no bridge has reported.
	StoredErr error

	// Only the console reads NATS for its own sake.
	NATSErr    error
	StreamErrs []error

	// Only the monitor sets these.
	LoginRefused bool          // is the reason for PostgresErr
	BacklogErr   error         // why it could not count polled rows
	Uptime       time.Duration // of the bridge, or 0
	Consumers    *consumers.Digest

	watched bool // by a Watch
}

func (f *Facts) lacksServer() bool { return f.NATSErr != nil || f.PostgresErr != nil }

func (f *Facts) mayBeUnstarted() bool { return f.Bridge == nil && !f.HasCheckpoint }

func (f *Facts) hasRole(role health.Role) bool {
	return f.Bridge != nil && f.Bridge.Role == string(role)
}

// stores reports whether events are being stored. Only an active bridge with a slot reports that.
func (f *Facts) stores() bool { return f.Bridge != nil && f.Bridge.Rate > 0 }

// Healthy says what the bridge does if there is no finding. f.Bridge is then not nil, because its absence is a finding.
func Healthy(f *Facts) string {
	if f.hasRole(health.RoleStandby) {
		return "This bridge stands by, and another one publishes"
	}
	return "Events are being published"
}

// TableState returns the state of a table for a person. The state that a bridge has saved holds only while one reads the slot.
func (f *Facts) TableState(t changes.Status) string {
	if t.State == changes.Suspended || t.State == changes.Adding { // the table is not published in any case
		return t.State
	}

	switch r := f.Slot; {
	case r != nil && r.Level == slotmonitor.Lost:
		return "stopped, because the slot is lost"
	case r != nil && !r.Active:
		return "stopped, because no bridge reads the slot"
	case f.Bridge != nil && len(f.Bridge.Problems) > 0:
		return "stopped, because the bridge cannot publish"
	case f.PostgresErr != nil:
		return "not known, because PostgreSQL cannot be read"
	}
	return t.State
}

// Unpublished returns the backlog to show, or nil. That of a slot is an upper bound from its last look, so the rows in flight can be more.
func (f *Facts) Unpublished() *slotmonitor.Backlog {
	if f.Slot == nil {
		return f.Backlog
	}
	b := f.Slot.Backlog
	if b != nil && f.Bridge != nil {
		b = new(*b)
		b.Rows = max(b.Rows, slotmonitor.Number(f.Bridge.Rows))
	}
	return b
}
