package slotmonitor

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Unsent counts rows of an outbox that the bridge will not publish by itself.
type Unsent struct {
	Table  string `json:"table"`
	Reason string `json:"reason"`
	Rows   int    `json:"rows"`
	// More means that there may be more than Rows.
	More bool `json:"more,omitempty"`
	// Outdated means that the last count has failed, so Rows is from an earlier one.
	Outdated bool `json:"outdated,omitempty"`

	What string `json:"what"`
	Why  string `json:"why"`
	// Command is the command that publishes the rows, if there is one.
	Command string `json:"command,omitempty"`
}

// String returns what is wrong, and what to do.
func (u Unsent) String() string {
	if u.Outdated {
		u.What += " (at the last successful count)"
	}
	if u.Command == "" {
		return u.What + ": " + u.Why
	}

	them := "them"
	if !u.More {
		them = units.Agree(u.Rows, "it", "them")
	}
	return u.What + ": " + u.Why + "; " + u.Command + " publishes " + them
}

// Outdated returns a copy of earlier counts that could not be repeated.
func Outdated(counts []Unsent) []Unsent {
	counts = slices.Clone(counts)
	for i := range counts {
		counts[i].Outdated = true
	}
	return counts
}
