// Package slotmonitor watches how much WAL the replication slots of a server retain, forecasts when the limit is reached, and
// names the cause. It uses a connection of its own, so it also works while the pipeline is stuck, NATS is down, another
// instance holds the slot, or no bridge runs.
//
//	read.go      reads the state of a server, with queries that any role may run
//	history.go   growth over two windows, and the time that is left
//	level.go     ok, warn, critical, lost
//	cause.go     why WAL is retained, one function for each cause
//	spill.go     the files that hold large transactions
//	backlog.go   rows that are not published yet
//	server.go    what else retains WAL: other slots, and the archiver
//	watch.go     the loop that combines these
//
// History, level and cause are computed from what was read, without further queries.
package slotmonitor

import (
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Number is a measured value that may be unknown (NaN) or unlimited (+Inf). Both are null in JSON.
type Number float64

// Unknown returns the Number for an unknown value.
func Unknown() Number { return Number(math.NaN()) }

// Unlimited returns the Number for a missing limit.
func Unlimited() Number { return Number(math.Inf(1)) }

// Known reports whether n is neither unknown nor unlimited.
func (n Number) Known() bool { return !math.IsNaN(float64(n)) && !math.IsInf(float64(n), 0) }

// Duration converts a known number of seconds.
func (n Number) Duration() time.Duration { return time.Duration(float64(n) * float64(time.Second)) }

// Span formats a number of seconds in its two largest units. If the number is not known, it returns unknown.
func (n Number) Span(unknown string) string {
	if !n.Known() {
		return unknown
	}
	return units.Span(n.Duration())
}

// Count formats a number without decimals; "?" if it is not known.
func (n Number) Count() string {
	if !n.Known() {
		return "?"
	}
	return fmt.Sprintf("%.0f", float64(n))
}

// MarshalJSON writes null for unknown and unlimited.
func (n Number) MarshalJSON() ([]byte, error) {
	if !n.Known() {
		return []byte("null"), nil
	}
	return json.Marshal(float64(n))
}

// UnmarshalJSON reads null as unknown.
func (n *Number) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		*n = Unknown()
		return nil
	}
	return json.Unmarshal(text, (*float64)(n))
}

// Report is the state of a slot at one moment. Sizes are in bytes of WAL, times in seconds.
type Report struct {
	At        time.Time `json:"at"`
	Slot      string    `json:"slot"`
	Exists    bool      `json:"exists"`
	Type      string    `json:"type,omitempty"`
	Plugin    string    `json:"plugin,omitempty"`
	Database  string    `json:"database,omitempty"`
	Active    bool      `json:"active"`
	Holder    *Holder   `json:"holder,omitempty"`
	WALStatus string    `json:"wal_status,omitempty"`
	Invalid   string    `json:"invalidation_reason,omitempty"`
	Confirmed string    `json:"confirmed_flush_lsn,omitempty"`

	// Own means that the slot is that of the configured bridge.
	Own bool `json:"-"`
	// ServerStarted identifies the server, for the metrics.
	ServerStarted time.Time `json:"-"`
	// Restart is restart_lsn, for the metrics. It is 0 if the slot has none.
	Restart uint64 `json:"-"`

	// Retained is the current LSN minus restart_lsn.
	Retained Number `json:"retained_bytes"`
	// Unconfirmed is the current LSN minus confirmed_flush_lsn.
	Unconfirmed Number `json:"unconfirmed_bytes"`
	// Safe is the WAL that may be written before the slot is lost, or monitor.wal_limit is reached.
	Safe  Number `json:"safe_bytes"`
	Limit Number `json:"limit_bytes"`
	// LimitFrom names the setting that Limit comes from.
	LimitFrom string `json:"limit_from,omitempty"`
	// Used is a share of Limit.
	Used Number `json:"used"`
	// Spilled is what decoding has written to disk since the server's statistics were reset.
	Spilled Number `json:"spilled_bytes"`
	// Spill is nil unless the slot is a logical one.
	Spill *Spill `json:"spill,omitempty"`

	// Watched is how long growth has been measured. No window is longer than that.
	Watched  Number `json:"watched_seconds"`
	Growth5m Number `json:"growth_5m_bytes_per_second"`
	Growth1h Number `json:"growth_1h_bytes_per_second"`
	// ETA is the time until Safe is used up. It is null if that is not foreseeable.
	ETA Number `json:"eta_seconds"`

	// Stalled is for how long the slot has been seen to release no WAL.
	Stalled Number `json:"stalled_seconds,omitempty"`
	// Inactive is 0 while the slot is read, and null if it is unknown.
	Inactive Number `json:"inactive_seconds"`
	// Orphan says why the slot looks abandoned.
	Orphan string `json:"orphan,omitempty"`

	Level Level `json:"level"`
	// Reasons say why Level is not ok.
	Reasons []string `json:"reasons"`
	// Causes begins with the cause to fix first.
	Causes  []Cause  `json:"causes"`
	Backlog *Backlog `json:"backlog,omitempty"`
}

// Forecast returns ETA if it rests on enough history to be shown, and the slot is behind at all. WAL is often written in bursts.
func (r *Report) Forecast() Number {
	if !reaches(r.Watched, stuckAfter) || r.Retained < caughtUpBytes {
		return Unknown()
	}
	return r.ETA
}

func (r *Report) hasWaitingRows() bool { return r.Backlog != nil && r.Backlog.Rows > 0 }

// Holder is the process that reads a slot. Fields that the role may not see are "".
type Holder struct {
	PID         int    `json:"pid"`
	Application string `json:"application,omitempty"`
	Address     string `json:"address,omitempty"`
}
