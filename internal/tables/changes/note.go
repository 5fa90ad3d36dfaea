package changes

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Note is something that the stream shows of a table, and that the catalog may have lost by the next survey. The checkpoint that covers
// the change records it.
type Note struct {
	Part   uint32 // the OID of a partition that has had a change, or 0
	Label  string // or else the digest of a new label of an enum
	Commit decoder.LSN
	// Covered means that the change needs no copy: one follows it anyway, or an earlier session has noted it.
	Covered bool
}

// Take records a note, and reports whether that has changed what the checkpoint holds.
func (s *State) Take(n Note) bool {
	if s.notes++; n.Part != 0 {
		return s.notePart(n)
	}
	s.Labels = append(slices.Clip(s.Labels), n.Label)
	return true
}

// SameNotes reports whether two states have taken the same notes, and have the same partitions and labels.
func (s *State) SameNotes(o State) bool {
	return s.notes == o.notes && maps.Equal(s.Parts, o.Parts) && slices.Equal(s.Labels, o.Labels)
}

// Follow compares partitions and labels with a survey that began after their last change. It asks for a copy if consumers may differ from
// the table. The table's changes need not stop for that.
func (s *State) Follow(seen Seen) {
	s.Wanted = cmp.Or(s.followLabels(seen), s.Wanted)
	if seen.Signature.Shape != "" {
		s.Wanted = cmp.Or(s.followParts(seen), s.Wanted)
	}
}
