package slotmonitor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Bridge is what a running bridge reports about itself. Where rows wait in the pipeline cannot be seen in the database.
type Bridge struct {
	// At is when the pipeline last reported.
	At time.Time `json:"at"`
	// Silent is how long ago that was, in whole seconds of the bridge's own clock.
	Silent Number `json:"silent_seconds,omitempty"`
	Source string `json:"source"`
	// Slot is empty if the source polls its tables.
	Slot string `json:"slot,omitempty"`
	// Role is starting, standby or active.
	Role   string `json:"role"`
	Holder string `json:"holder,omitempty"`
	// Ready is what /readyz answers.
	Ready bool `json:"ready"`

	// NATSDown says why NATS is not connected. It is empty if it is.
	NATSDown string `json:"nats_down,omitempty"`
	// NATSFault names why NATS is not connected, or how it causes a problem.
	NATSFault natsfault.Fault `json:"nats_fault,omitempty"`
	// PostgresFault is set if PostgreSQL causes the problem session: unavailable, login, permission, standby, lock, slow or error.
	PostgresFault string `json:"postgres_fault,omitempty"`
	// Problems keep rows from being published.
	Problems []health.Problem `json:"problems"`
	Degraded []health.Problem `json:"degraded,omitempty"`

	// Stage is where rows were waiting in most recent samples: decode, lookup, publish or checkpoint; "": nowhere.
	Stage string `json:"stage,omitempty"`
	// Paused means that a full memory budget has paused reading in most recent samples.
	Paused bool  `json:"paused"`
	Budget int64 `json:"budget_bytes"`
	// Rows counts the received rows, from the oldest that is neither stored nor parked.
	Rows  int   `json:"in_flight_rows"`
	Bytes int64 `json:"in_flight_bytes"`
	// HotRows counts the rows of the aggregate that has the most. Its id is row data, and is not reported.
	HotRows int `json:"hottest_rows,omitempty"`
	// Parked counts the parked rows, including Waiting.
	Parked int `json:"parked_rows"`
	// Waiting counts the rows in the bucket that only wait behind a parked row.
	Waiting   int    `json:"parked_waiting_rows"`
	ParkedAge Number `json:"parked_oldest_seconds"`
	// ParkedUnknown means that the parked rows could not be read. Parked and Waiting are then 0, and ParkedAge is unknown.
	ParkedUnknown bool `json:"parked_unknown,omitempty"`
	// OnlyParking is the time from the first to the last row that was parked, or began to wait behind one, since an event was stored.
	OnlyParking Number `json:"only_parking_seconds,omitempty"`
	// NoneStored means that rows are parked, and that this process has not stored an event yet.
	NoneStored bool `json:"none_stored,omitempty"`

	Rate          Number `json:"rows_per_second"`
	Confirmed     string `json:"confirmed_lsn,omitempty"`
	Received      string `json:"received_lsn,omitempty"`
	CheckpointAge Number `json:"checkpoint_age_seconds"`
	Heartbeat     Number `json:"heartbeat_seconds"`
}

// problem returns the problem that the bridge reports under a name.
func (b *Bridge) problem(what string) (health.Problem, bool) {
	for _, p := range b.Problems {
		if p.What == what {
			return p, true
		}
	}
	return health.Problem{}, false
}

// Stages of the pipeline, in the order in which a row passes them.
const (
	StageDecode     = "decode" // PostgreSQL has not sent the rows yet
	StageLookup     = "lookup"
	StagePublish    = "publish"
	StageCheckpoint = "checkpoint"
)

// RoleText returns the role of the bridge, and what a standby waits for.
func (b *Bridge) RoleText() string {
	switch {
	case b.Holder == "":
		return b.Role
	case strings.HasPrefix(b.Holder, pinned.Walsender):
		return b.Role + ", waiting for the active bridge or a recovery, whose walsender has " + b.Holder
	}
	return b.Role + ", " + b.Holder
}

// ParkedText says how many rows are parked. Of the rows, waiting only wait behind a parked one.
func ParkedText(rows, waiting int) string {
	parked := rows - waiting
	if parked == 0 && waiting > 0 { // the row before them was just retried or discarded
		return units.Count(waiting, "row waits", "rows wait") + " to be released"
	}

	text := units.Count(parked, "row is", "rows are") + " parked"
	if waiting == 0 {
		return text
	}
	return fmt.Sprintf("%s, and %s behind %s", text, units.Count(waiting, "waits", "wait"), units.Agree(parked, "it", "them"))
}

// NeedsJetStream reports whether a problem of the bridge may come from the lack of JetStream.
func (b *Bridge) NeedsJetStream(p health.Problem) bool {
	if p.What == health.ProblemSession {
		return b.PostgresFault == ""
	}
	return p.What == health.ProblemPublish || p.What == health.ProblemCheckpoint || p.What == health.ProblemSetup
}

// ReportsDropped reports whether the bridge, which may be nil, has found an outbox dropped.
func (b *Bridge) ReportsDropped(table string) bool {
	return b != nil && slices.ContainsFunc(b.Degraded, func(p health.Problem) bool { return p.What == health.ProblemDropped+" "+table })
}
