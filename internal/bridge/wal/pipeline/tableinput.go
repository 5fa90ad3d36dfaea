package pipeline

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/merge"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

// tableInput is the receiver's state for a table whose changes count in positions.
type tableInput struct {
	// ranges holds the commits in which the table's changes count.
	ranges []changes.Range
	// outbox is nil if the changes are only counted: the table was refused, replaced or removed from the configuration.
	outbox *source.Outbox
	// misread is set when a change does not fit the table's Shape. The loop resets it.
	misread atomic.Bool
	// until is the LSN from which the table is suspended, or 0 if it is not.
	until atomic.Uint64

	// listed means that the ledger lists the table's partitions.
	listed bool
	// covered is the LSN before which no commit needs a copy, because a full copy follows anyway.
	covered decoder.LSN
	// labels finds the labels of enums in the published columns.
	labels *changes.LabelFinder
	// filterLabels finds them in the columns of the filter, also in rows that it excludes.
	filterLabels *changes.LabelFinder
	// described holds the partitions that the stream has described.
	described map[uint32]bool
	// partial holds those of them that lack REPLICA IDENTITY FULL.
	partial map[uint32]bool
	// mu guards notes, and writes to until.
	mu sync.Mutex
	// notes holds what the receiver has seen until the loop takes it.
	notes []changes.Note

	relation *decoder.Relation
	// reader reads the changes of relation. It is nil if that has another name, lacks a column, or does not identify rows.
	reader *changes.Reader
}

// bind sets the reader for a relation, if that is new or has changed.
func (t *tableInput) bind(rel *decoder.Relation) {
	if t.outbox == nil || t.relation == rel {
		return
	}
	t.relation = rel
	t.reader = nil
	if rel.Namespace+"."+rel.Name != t.outbox.Shape.Name { // under another name it is not the table, as after a swap
		return
	}
	reader, _ := t.outbox.Shape.Bind(rel)
	if reader == nil {
		return
	}
	columns, _ := reader.Wanted()
	lacksColumn := slices.Contains(columns, -1)
	if lacksColumn { // its messages would call that column unchanged, or be filtered by guess
		return
	}
	t.reader = reader
}

// suspend leaves out the changes from a commit on, and has the table copied in a later session.
func (t *tableInput) suspend(commit decoder.LSN) {
	t.misread.Store(true)
	t.endAt(commit)
}

// endAt leaves out the changes from a commit on, for the rest of the session.
func (t *tableInput) endAt(commit decoder.LSN) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.hasEnded(commit) {
		t.until.Store(uint64(commit))
	}
}

func (t *tableInput) hasEnded(commit decoder.LSN) bool {
	until := t.until.Load()
	return until != 0 && uint64(commit) >= until
}

func (t *tableInput) note(n changes.Note) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.notes = append(t.notes, n)
}

func (t *tableInput) noteLabels(f *changes.LabelFinder, row decoder.Tuple) {
	for _, label := range f.Find(row) {
		t.note(changes.Note{Label: label})
	}
}

func (t *tableInput) takeNotes() (notes []changes.Note) {
	t.mu.Lock()
	defer t.mu.Unlock()
	notes, t.notes = t.notes, nil
	return notes
}

// isCovered reports whether the present change needs no copy: an earlier session has dealt with it, or a copy follows anyway.
func (r *receiver) isCovered(t *tableInput) bool {
	return r.at.Compare(r.storedUpTo) < 0 || r.at.Commit < t.covered
}

// notePartition notes the partition of a change, if the stream has just described it. It does that after describing the table, before a
// session's first change in the partition and after each change of its definition. The catalog has no trace of a dropped partition.
//
// It consumes r.described, so it must be called for every change, also of other tables. It suspends the table if the partition's replica
// identity was not sufficient.
func (r *receiver) notePartition(rel *decoder.Relation, m *decoder.Message) {
	table, part := r.described[0], r.described[1]
	r.described = [2]*decoder.Relation{}
	describesPartition := table != nil && table.OID == rel.OID && part.OID != rel.OID
	if !describesPartition || m.Kind == decoder.KindTruncate {
		return
	}
	t := r.tables[rel.OID]
	if t == nil || t.outbox == nil {
		return
	}
	t.described[part.OID] = true
	if part.ReplicaIdentity == 'f' {
		delete(t.partial, part.OID)
	} else {
		t.partial[part.OID] = true
	}
	_, lacksKey := t.outbox.Shape.Bind(part)
	wasUnfit := t.partial[part.OID] && (lacksKey != nil || t.outbox.Shape.NeedsOldRow())
	if wasUnfit && !r.isCovered(t) { // even if the partition is fixed by now
		t.suspend(r.at.Commit)
	}
	if t.listed {
		t.note(changes.Note{Part: part.OID, Commit: r.at.Commit, Covered: r.isCovered(t)})
	} else if !r.isCovered(t) && !slices.Contains(t.outbox.Shape.Parts, part.OID) {
		t.misread.Store(true)
	}
}

// counted returns the table of a relation if its changes count in the open transaction, and otherwise nil.
func (r *receiver) counted(rel *decoder.Relation) *tableInput {
	t := r.tables[rel.OID]
	if t == nil || !t.counts(r.at.Commit) {
		return nil
	}
	return t
}

// tableChanged processes a change of a published table, and reports whether m was one. An update takes two positions and anything else
// one, regardless of what is published of it. For tooLarge see changes.Reader.ReadPart. true means that the change has taken its positions,
// even if no row was made: the caller must not count it again.
func (r *receiver) tableChanged(rel *decoder.Relation, m *decoder.Message, tooLarge error) bool {
	r.notePartition(rel, m)
	t := r.counted(rel)
	if t == nil {
		return false
	}

	r.window.Count(merge.Size(m.Old) + merge.Size(m.New))
	covered := r.isCovered(t)
	origin := inflight.Origin{Position: r.at, CommittedAt: r.begin.CommitTime, XID: r.begin.XID}
	r.at.Index++
	if m.Kind == decoder.KindUpdate {
		r.at.Index++
	}

	if t.outbox == nil || t.hasEnded(r.at.Commit) {
		return true
	}
	t.bind(rel)
	if (t.reader == nil || t.reader.Differs) && r.at.Compare(r.storedUpTo) > 0 {
		t.misread.Store(true)
	}
	if t.reader == nil {
		return true
	}

	t.reader.Partial = len(t.partial) > 0
	all := t.reader.ReadPart(m, tooLarge)
	if !covered {
		if t.reader.Undecided { // to park it would store a key that may be outside the filter
			t.suspend(r.at.Commit)
		}
		t.noteLabels(t.filterLabels, t.reader.Filtered())
	}

	for i := range all {
		if !covered && !t.reader.Differs {
			t.noteLabels(t.labels, all[i].New)
		}
		if origin.Position.Compare(r.storedUpTo) <= 0 {
			r.metrics.Skipped.Inc()
		} else {
			if r.copier != nil {
				r.copier.Changed(t.outbox, r.begin.XID, &all[i])
			}
			r.addInOrder(r.pool.Row(inflight.ChangeRecord(t.outbox, all[i], origin)))
		}
		origin.Position.Index++
	}
	return true
}

// Wanted returns the columns to read of a change above publish.max_row, or nil unless it is that of a published table, or an update of
// an outbox.
func (r *receiver) Wanted(e *slot.TooLargeError) (columns, key []int) {
	if r.ended.Load() {
		return nil, nil
	}
	t := r.counted(e.Relation)
	if t == nil {
		if b := r.bind(e.Relation); b.outbox != nil && e.Update {
			return b.merged.Wanted()
		}
		return nil, nil
	}
	t.bind(e.Relation)
	if t.reader == nil {
		return []int{}, nil // it still takes its positions
	}
	return t.reader.Wanted()
}

// HandlePart processes such a change. It is parked unless the wanted columns are complete.
func (r *receiver) HandlePart(m *decoder.Message, e *slot.TooLargeError, complete bool) error {
	b := r.bind(m.Relation)
	if b.features != nil {
		r.oversizedFeatureChange(b, e)
	}
	var tooLarge error
	if !complete {
		e.Prefix = nil // the error's text must not show an unpublished column
		tooLarge = e
	}
	if !r.tableChanged(m.Relation, m, tooLarge) {
		r.update(b, m, tooLarge)
	}
	return nil
}

// truncate processes a TRUNCATE, which may name several tables.
func (r *receiver) truncate(m *decoder.Message) {
	published := false
	for _, rel := range m.Truncated {
		if r.tableChanged(rel, m, nil) {
			published = true
		}
	}
	if !published {
		r.ignore(m)
	}
}

// readsTables reports whether the open transaction is always sent with the tables' publication.
func (r *receiver) readsTables() bool {
	for _, t := range r.tables {
		if t.counts(r.at.Commit) {
			return true
		}
	}
	return false
}

func (t *tableInput) counts(commit decoder.LSN) bool {
	return slices.ContainsFunc(t.ranges, func(r changes.Range) bool { return r.Has(commit) })
}
