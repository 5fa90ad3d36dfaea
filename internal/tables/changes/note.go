package changes

import (
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Note is a fact about a table that only the replication stream shows: a partition has had a change, or a row has had a new enum
// label. The catalog may show neither by the next Reading, because the partition was dropped or the label renamed. So the fact is
// saved with the checkpoint that covers the change.
type Note struct {
	// Part is the OID of a partition that has had a change, or 0.
	Part uint32
	// Label is the digest of the new label, if Part is 0.
	Label string
	// Commit is the commit LSN of the transaction with the change.
	Commit decoder.LSN
	// Covered means that the change cannot make a copy necessary: a copy follows it anyway, or an earlier session has taken the note.
	Covered bool
}

// Take adds a note to the state, and reports whether the state has to be saved.
func (s *State) Take(n Note) bool {
	s.notes++
	if n.Part != 0 {
		return s.notePart(n)
	}
	s.Labels = append(slices.Clip(s.Labels), n.Label)
	return true
}

// SameNotes reports whether two states have taken the same notes, and have the same partitions and labels.
func (s *State) SameNotes(o State) bool {
	return s.notes == o.notes && maps.Equal(s.Parts, o.Parts) && slices.Equal(s.Labels, o.Labels)
}

// Follow compares the recorded partitions and enum labels with the catalog, and sets Wanted if consumers may have other rows than
// the table. The table's changes are still published meanwhile. seen must come from a Reading that began after the last Take.
func (s *State) Follow(seen Seen) {
	why := s.followLabels(seen)
	if why != "" {
		s.Wanted = why
	}
	if !seen.Signature.listsParts() {
		return
	}
	why = s.followParts(seen)
	if why != "" {
		s.Wanted = why
	}
}
