package records

import "time"

// Stale names the last row whose event lacks an update that its own transaction has made: see package merge.
type Stale struct {
	ID string `json:"id"`
	// Changed names what the update has changed.
	Changed []string  `json:"changed"`
	FoundAt time.Time `json:"found_at"`
}

// StaleHint names the cures for such rows.
const StaleHint = "make the application write each row once, or update it soon after its INSERT; or switch to polling (source.kind: poll)"

// staleFor is how long such a row is reported. No later row can show that the application was corrected.
const staleFor = time.Hour

// IsRecent reports whether the row is still to be reported.
func (s Stale) IsRecent(now time.Time) bool { return now.Sub(s.FoundAt) < staleFor }
