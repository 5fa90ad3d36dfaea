package records

import "time"

// Stale names the last row that was found to be updated by the transaction that inserted it: see package stale.
type Stale struct {
	ID string `json:"id"`
	// Changed names the parts of its event that the update has changed.
	Changed []string `json:"changed"`
	// FoundAt is a time of PostgreSQL.
	FoundAt time.Time `json:"found_at"`
}

// StaleHint names both cures for such rows.
const StaleHint = "make the application write each row once, with an INSERT that has all its values, or switch to polling (source.kind: poll)"

// IsZero reports whether no row was found.
func (s Stale) IsZero() bool { return s.ID == "" }
