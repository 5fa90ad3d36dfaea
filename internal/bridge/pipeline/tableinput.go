package pipeline

import (
	"slices"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/changes"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// tableInput is the receiver's state for a table whose changes count in positions.
type tableInput struct {
	ranges  []changes.Range
	outbox  *source.Outbox // nil if they are only counted: the table was refused, replaced or removed from the configuration
	misread atomic.Bool    // a change did not fit the table's Shape; the loop resets it

	relation *decoder.Relation
	reader   *changes.Reader // of relation; nil if that has another name, lacks a column, or does not identify rows
}

func (t *tableInput) bind(rel *decoder.Relation) {
	if t.outbox != nil && t.relation != rel {
		t.relation, t.reader = rel, nil
		if rel.Namespace+"."+rel.Name == t.outbox.Shape.Name { // under another name it is not the table, as after a swap
			t.reader, _ = t.outbox.Shape.Bind(rel)
		}
		if t.reader != nil {
			if at, _ := t.reader.Wanted(); slices.Contains(at, -1) { // its messages would call the missing column unchanged
				t.reader = nil
			}
		}
	}
}

// counted returns the table of a relation if its changes count in the open transaction, and otherwise nil.
func (s *receiver) counted(rel *decoder.Relation) *tableInput {
	t := s.tables[rel.OID]
	if t == nil || !t.counts(s.at.Commit) {
		return nil
	}
	return t
}

// tableChanged processes a change of a published table, and reports whether m was one. An update takes two positions and anything else
// one, regardless of what is published of it. For tooLarge see changes.Reader.ReadPart.
func (s *receiver) tableChanged(rel *decoder.Relation, m *decoder.Message, tooLarge error) bool {
	t, described := s.counted(rel), s.described
	if s.described = [2]uint32{}; t == nil {
		return false
	}
	origin := inflight.Origin{Position: s.at, CommittedAt: s.begin.CommitTime, XID: s.begin.XID}
	if s.at.Index++; m.Kind == decoder.KindUpdate {
		s.at.Index++
	}
	if t.outbox == nil {
		return true
	}
	t.bind(rel)
	// The first change of a partition follows descriptions of the table and of the partition. The catalog has no trace of a dropped one.
	newPart := described[0] == rel.OID && m.Kind != decoder.KindTruncate && !slices.Contains(t.outbox.Shape.Parts, described[1])
	if (t.reader == nil || t.reader.Differs || newPart) && s.at.Compare(s.storedUpTo) > 0 {
		t.misread.Store(true)
	}
	if t.reader == nil {
		return true
	}
	all := t.reader.ReadPart(m, tooLarge)
	for i := range all {
		if origin.Position.Compare(s.storedUpTo) <= 0 {
			s.metrics.Skipped.Inc()
		} else {
			if s.copier != nil {
				s.copier.Changed(t.outbox, s.begin.XID, &all[i])
			}
			s.add(s.pool.Row(inflight.ChangeRecord(t.outbox, all[i], origin)))
		}
		origin.Position.Index++
	}
	return true
}

// Wanted returns the columns to read of a change above publish.max_row, or nil unless it is that of a published table.
func (s *receiver) Wanted(rel *decoder.Relation) (columns, key []int) {
	t := s.counted(rel)
	if t == nil {
		return nil, nil
	}
	if t.bind(rel); t.reader == nil {
		return []int{}, nil // it still takes its positions
	}
	return t.reader.Wanted()
}

// HandlePart processes such a change. It is parked unless the wanted columns are complete.
func (s *receiver) HandlePart(m *decoder.Message, e *slot.TooLargeError, complete bool) error {
	if b := s.bind(m.Relation); b.features != nil {
		s.oversizedFeatureChange(b, e)
	}
	var tooLarge error
	if !complete {
		e.Prefix, tooLarge = nil, e // its text must not show an unpublished column
	}
	s.tableChanged(m.Relation, m, tooLarge)
	return nil
}

// truncate processes a TRUNCATE, which may name several tables.
func (s *receiver) truncate(m *decoder.Message) {
	published := false
	for _, rel := range m.Truncated {
		published = s.tableChanged(rel, m, nil) || published
	}
	if !published {
		s.ignore(m)
	}
}

// readsTables reports whether the open transaction is always sent with the tables' publication.
func (s *receiver) readsTables() bool {
	for _, t := range s.tables {
		if t.counts(s.at.Commit) {
			return true
		}
	}
	return false
}

func (t *tableInput) counts(commit decoder.LSN) bool {
	return slices.ContainsFunc(t.ranges, func(r changes.Range) bool { return r.Has(commit) })
}
