package changes

import (
	"maps"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// PostgreSQL streams nothing when a partition is attached, detached, dropped or truncated. So the ledger lists a table's partitions,
// and compares the list with the catalog. A difference makes a copy necessary only if rows have appeared or disappeared with it.

// Part is what the ledger records about a partition. It is zero if a change of the partition was streamed, but no Reading has found
// the partition yet.
type Part struct {
	File uint32 `json:"file,omitempty"` // its data file; TRUNCATE and rewrites change it
	Link string `json:"link,omitempty"` // the versions of the catalog rows that attach it to the table
	// Empty is an LSN since which the partition has had no row. It is 0 if consumers may have rows of it.
	Empty decoder.LSN `json:"empty,omitempty"`
}

// Always as Part.Empty means that a partition has never had a row.
const Always decoder.LSN = 1

// SeenPart is a partition as a Reading found it.
type SeenPart struct {
	Part
	Born bool // it was created as a partition and still has its first data file, so all its rows were streamed
	Kept bool // its data file is new, but has a row older than State.Checked: VACUUM FULL or the like, and not TRUNCATE
	// Locked means that a lock prevented reading Empty and Kept. They are read only for partitions that differ from the ledger.
	Locked bool
}

// Is reports whether a partition still has the same data file, and was not detached and attached again.
func (p Part) Is(now Part) bool { return p.File == now.File && p.Link == now.Link }

// AttachedPart is a reason for a copy.
const AttachedPart = "a partition with rows was attached"

// Kept reports whether a partition has been attached without interruption since the oldest change that is still to be streamed.
func (s *State) Kept(oid uint32, now SeenPart) bool {
	return now.Born || now.Link != "" && s.Problem == "" && (s.Signature.Shape == "" || s.Parts[oid].Link == now.Link)
}

// attaches reports whether a standalone table that had been written to was attached as a partition since Parts was recorded.
func (s *State) attaches(seen Seen) bool {
	for oid, now := range seen.Parts {
		if unused := now.Empty != 0 && now.File == oid; s.Signature.Shape != "" && s.Parts[oid].Link != now.Link && !now.Born && !unused {
			return true
		}
	}
	return false
}

// adoptParts replaces Parts by the catalog's list without comparing them. That is safe if the whole table is copied afterwards.
func (s *State) adoptParts(seen Seen) {
	s.Parts, s.Checked = nil, seen.Checked
	if len(seen.Parts) > 0 {
		s.Parts = map[uint32]Part{}
	}
	for oid, now := range seen.Parts {
		s.Parts[oid] = now.Part
	}
}

// followParts brings the partitions up to date, and returns why the table needs a copy, or "".
func (s *State) followParts(seen Seen) (why string) {
	next, decided := map[uint32]Part{}, true
	for oid, now := range seen.Parts {
		was, known := s.Parts[oid]
		switch next[oid] = now.Part; {
		case was.Is(now.Part):
			next[oid] = was
		case now.Locked:
			if decided, next[oid] = false, was; !known {
				delete(next, oid)
			}
		case now.Born && was == Part{}:
			if known {
				next[oid] = Part{File: now.File, Link: now.Link}
			}
		case now.Empty != 0 && (!known || was.Empty != 0), now.Kept && was.Link == now.Link:
		case was.Link == now.Link:
			why = "a partition was truncated or rewritten"
		default:
			why = AttachedPart
		}
	}
	for oid, was := range s.Parts {
		if _, stays := seen.Parts[oid]; !stays && was.Empty == 0 {
			why = "a partition with rows was detached or dropped"
		}
	}
	if s.Parts = next; decided {
		s.Checked = seen.Checked
	}
	return why
}

// notePart records that a change in a partition was streamed. A partition that was found empty after the change has lost its rows, perhaps
// by a truncation.
func (s *State) notePart(n Note) (changed bool) {
	part, known := s.Parts[n.Part]
	if known && part.Empty == 0 || !known && n.Covered {
		return false
	}
	if n.Commit < part.Empty && !n.Covered {
		s.Wanted = "a partition was emptied"
	}
	parts := map[uint32]Part{}
	maps.Copy(parts, s.Parts)
	part.Empty = 0
	parts[n.Part], s.Parts = part, parts
	return true
}
