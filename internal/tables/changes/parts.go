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
	// File is the partition's data file. TRUNCATE and rewrites change it.
	File uint32 `json:"file,omitempty"`
	// Link holds the versions of the catalog rows that attach it to the table.
	Link string `json:"link,omitempty"`
	// Empty is an LSN since which the partition has had no row. It is 0 if consumers may have rows of it.
	Empty decoder.LSN `json:"empty,omitempty"`
}

// Always as Part.Empty means that a partition has never had a row.
const Always decoder.LSN = 1

// SeenPart is a partition as a Reading found it.
type SeenPart struct {
	Part
	// Born means that it was created as a partition and still has its first data file, so all its rows were streamed.
	Born bool
	// Kept means that its data file is new, but has a row older than State.Checked. So VACUUM FULL or the like has replaced the file, and
	// not TRUNCATE.
	Kept bool
	// Locked means that a lock prevented reading Empty and Kept. They are read only for partitions that differ from the ledger.
	Locked bool
}

// Is reports whether a partition still has the same data file, and was not detached and attached again.
func (p Part) Is(now Part) bool { return p.File == now.File && p.Link == now.Link }

// AttachedPart is a reason for a copy.
const AttachedPart = "a partition with rows was attached"

const rewrittenPart = "a partition was truncated or rewritten"

// Kept reports whether a partition has been attached without interruption since the oldest change that is still to be streamed.
// False is the safe answer: the caller then suspends the table. now is zero if the table no longer has the partition. This is unrelated to
// SeenPart.Kept.
func (s *State) Kept(oid uint32, now SeenPart) bool {
	if now.Born {
		return true
	}
	isAttached := now.Link != ""
	if !isAttached || s.Problem != "" {
		return false
	}
	// Without a list of partitions, a new attachment shows as a Drift of the whole table.
	return !s.Signature.listsParts() || s.Parts[oid].Link == now.Link
}

// attaches reports whether a standalone table that had been written to was attached as a partition since Parts was recorded.
func (s *State) attaches(seen Seen) bool {
	if !s.Signature.listsParts() {
		return false
	}
	for oid, now := range seen.Parts {
		newlyAttached := s.Parts[oid].Link != now.Link && !now.Born
		neverWritten := now.Empty != 0 && now.File == oid // A table's first file has the number of its OID.
		if newlyAttached && !neverWritten {
			return true
		}
	}
	return false
}

// adoptParts replaces Parts by the catalog's list without comparing them. That is safe if the whole table is copied afterwards.
func (s *State) adoptParts(seen Seen) {
	s.Parts = nil
	s.Checked = seen.Checked
	if len(seen.Parts) > 0 {
		s.Parts = map[uint32]Part{}
	}
	for oid, now := range seen.Parts {
		s.Parts[oid] = now.Part
	}
}

// followParts brings the partitions up to date, and returns why the table needs a copy, or "".
// Of several reasons it returns any. Checked stays while a changed partition is locked, because the next Reading needs it for SeenPart.Kept.
func (s *State) followParts(seen Seen) (why string) {
	next := map[uint32]Part{}
	decided := true
	for oid, now := range seen.Parts {
		was, known := s.Parts[oid]
		if now.Locked && !was.Is(now.Part) {
			// The record stays as it is, so that the next Reading finds the same difference.
			decided = false
			if known {
				next[oid] = was
			}
			continue
		}
		part, reason := followPart(was, known, now)
		next[oid] = part
		if reason != "" {
			why = reason
		}
	}
	for oid, was := range s.Parts {
		if _, stays := seen.Parts[oid]; !stays && was.Empty == 0 {
			why = "a partition with rows was detached or dropped"
		}
	}
	s.Parts = next
	if decided {
		s.Checked = seen.Checked
	}
	return why
}

// followPart returns the new record of one partition, and why the table needs a copy because of it, or "". known tells whether the
// ledger has a record of it, which is was.
func followPart(was Part, known bool, now SeenPart) (next Part, why string) {
	newlyCreated := now.Born && was == Part{}
	hadNoRows := !known || was.Empty != 0
	stayedEmpty := hadNoRows && now.Empty != 0
	stayedAttached := was.Link == now.Link
	switch {
	case was.Is(now.Part):
		return was, ""
	case newlyCreated && known:
		// A change of it was streamed, so it does not count as empty.
		return Part{File: now.File, Link: now.Link}, ""
	case newlyCreated, stayedEmpty, stayedAttached && now.Kept:
		return now.Part, ""
	case stayedAttached:
		return now.Part, rewrittenPart
	}
	return now.Part, AttachedPart
}

// notePart records that a change in a partition was streamed. A partition that was found empty after the change has lost its rows, perhaps
// by a truncation. Wanted is then set, unless the note is Covered. An unknown partition gets a zero Part. It reports whether s has changed.
func (s *State) notePart(n Note) (changed bool) {
	part, known := s.Parts[n.Part]
	knownToHaveRows := known && part.Empty == 0
	needsNoRecord := !known && n.Covered
	if knownToHaveRows || needsNoRecord {
		return false
	}
	if n.Commit < part.Empty && !n.Covered {
		s.Wanted = "a partition was emptied"
	}
	parts := map[uint32]Part{}
	maps.Copy(parts, s.Parts)
	part.Empty = 0
	parts[n.Part] = part
	s.Parts = parts
	return true
}
