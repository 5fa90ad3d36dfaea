package slotmonitor

import (
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// Bridge is what a running bridge reports about itself. Where rows wait in the pipeline cannot be seen in the database.
type Bridge struct {
	At     time.Time `json:"at"` // when the pipeline last reported
	Source string    `json:"source"`
	Slot   string    `json:"slot,omitempty"` // "" if the source polls its tables
	Role   string    `json:"role"`           // starting, standby or active
	Holder string    `json:"holder,omitempty"`
	Ready  bool      `json:"ready"` // as /readyz

	NATSDown string           `json:"nats_down,omitempty"` // why NATS is not connected; "" if it is
	Problems []health.Problem `json:"problems"`            // keep rows from being published
	Degraded []health.Problem `json:"degraded,omitempty"`

	// Stage is where rows were waiting in most recent samples: decode, lookup, publish or checkpoint; "": nowhere.
	Stage     string `json:"stage,omitempty"`
	Paused    bool   `json:"paused"` // reading was paused by a full memory budget in most recent samples
	Budget    int64  `json:"budget_bytes"`
	Rows      int    `json:"in_flight_rows"` // received; not all rows up to them are stored or parked
	Bytes     int64  `json:"in_flight_bytes"`
	HotRows   int    `json:"hottest_rows,omitempty"` // rows of the aggregate that has the most; its id is row data, and not reported
	Parked    int    `json:"parked_rows"`            // including Waiting
	Waiting   int    `json:"parked_waiting_rows"`    // rows in the bucket that only wait behind a parked row
	ParkedAge Number `json:"parked_oldest_seconds"`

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

// ParkedText says how many rows are parked. Of the rows, waiting only wait behind a parked one.
func ParkedText(rows, waiting int) string {
	parked := rows - waiting
	text, them := fmt.Sprintf("%d rows are parked", parked), "them"
	switch {
	case parked == 0 && waiting == 1: // the row before it was just retried or discarded
		return "1 row waits to be released"
	case parked == 0 && waiting > 1:
		return fmt.Sprintf("%d rows wait to be released", waiting)
	case parked == 1:
		text, them = "1 row is parked", "it"
	}
	switch waiting {
	case 0:
		return text
	case 1:
		return text + ", and 1 waits behind " + them
	}
	return fmt.Sprintf("%s, and %d wait behind %s", text, waiting, them)
}
