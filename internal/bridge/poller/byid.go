package poller

import (
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// writeNotesByID is writeNotes for a table whose places do not tell its rows apart. A batch was interrupted if a row that its note
// lists is still due. One query answers that for all partitions, and only if such a row can follow those that were read.
func (p *Poller) writeNotesByID(ctx context.Context, b *batch, end uint64) (after uint64, err error) {
	parts := slices.Collect(maps.Keys(b.read))
	notes, err := p.readNotes(ctx, b.table, parts)
	if err != nil {
		return 0, err
	}
	due := make(map[int64]int64, len(b.rows))
	for _, r := range b.rows {
		due[r.id] = r.place
	}
	var beyond []int64
	for part, n := range notes {
		switch rows := b.read[part]; {
		case n.revision == 0 && p.notes[p.noteKey(b.table, part)].revision != 0:
			return 0, errorpolicy.FromNATS(errNoteGone)
		case n.After > end:
			return 0, errorpolicy.FromNATS(lostAfter(n.Stream, end, n.After))
		case rows.full && (len(n.Open) > 0 || !rows.endsAfter(&n.note)):
			beyond = append(beyond, unpack(slices.Concat(n.Rows, n.Open))...)
		}
	}
	if err := p.readListed(ctx, b.table, parts, beyond, func(r *row) bool { due[r.id] = r.place; return true }); err != nil {
		return 0, err
	}
	after = noneSent
	for part, n := range notes {
		next, from := n.followByID(b.read[part], due, p.notes[p.noteKey(b.table, part)].revision == 0, end)
		notes[part], after = savedNote{next, n.revision, n.note}, min(after, from)
	}
	if err := p.putNotes(ctx, b.table, notes); err != nil {
		return 0, err
	}
	for part, n := range notes {
		p.notes[p.noteKey(b.table, part)] = n
	}
	return after, nil
}

// followByID is follow for such a table. due holds the places of due rows, by the hash of the id. fresh is set if the session has not
// had the partition yet: the database may have lost commits since, and with them all rows of the note.
func (n *savedNote) followByID(rows *unpublished, due map[int64]int64, fresh bool, end uint64) (next note, after uint64) {
	stillDue := func(list []byte, s *span) (ids []int64) {
		for _, id := range unpack(list) {
			if place, is := due[id]; is { // the application may have changed the place
				ids, s.First, s.Last = append(ids, id), min(s.First, place), max(s.Last, place)
			}
		}
		return ids
	}
	before := n.note
	open := stillDue(n.Rows, &before.span)
	earliest := rows.earliest(n.revision)
	interrupted := len(open) > 0 || fresh && len(n.Rows) > 0 && (earliest < n.First || earliest == n.First && rows.ties[0] < n.TopTie)
	if n.Interrupted != nil {
		earlier := *n.Interrupted
		open, before.Interrupted = append(open, stillDue(n.Open, &earlier)...), &earlier
		if !interrupted && len(open) == 0 && rows.places[0] >= earlier.Last {
			before.Interrupted, before.Seen = nil, nil
		}
	}
	if interrupted && !slices.Contains(open, rows.ids[0]) { // an earlier batch may have published it, whose commit was lost
		before.After = n.Former
	}
	next, after = before.follow(rows, end, interrupted, time.Now())
	slices.Sort(open)
	next.Rows, next.Open = pack(rows.ids), pack(slices.Compact(open))
	if next.TopTie = max(n.TopTie, slices.Max(rows.ties)); interrupted {
		next.InterruptedTie = n.TopTie
	}
	if after != noneSent && next.areNew(rows) {
		after = noneSent
	}
	return next, after
}

// areNew reports whether the ties show that no batch up to the interrupted ones has had any of the rows.
func (n *note) areNew(rows *unpublished) bool {
	open := unpack(n.Open)
	isOpen := func(id int64) bool { _, is := slices.BinarySearch(open, id); return is }
	listed := n.Interrupted.Last != math.MaxInt64 // see putNote
	return listed && slices.Min(rows.ties) > n.InterruptedTie && !slices.ContainsFunc(rows.ids, isOpen)
}

func pack(ids []int64) (list []byte) {
	for _, id := range ids {
		list = binary.BigEndian.AppendUint64(list, uint64(id))
	}
	return list
}

func unpack(list []byte) (ids []int64) {
	for ; len(list) >= 8; list = list[8:] {
		ids = append(ids, int64(binary.BigEndian.Uint64(list)))
	}
	return ids
}

// readNotes returns the notes of locked partitions. That of a partition without one, or with one about another stream, is empty.
func (p *Poller) readNotes(ctx context.Context, t *table, parts []int32) (map[int32]savedNote, error) {
	notes, err := eachNote(parts, func(part int32) (savedNote, error) {
		n, err := p.getNote(ctx, p.noteKey(t, part))
		if n.Stream != t.Stream.Name {
			n.note = note{Stream: t.Stream.Name}
		}
		return n, err
	})
	if err != nil {
		return nil, err
	}
	return notes, p.confirmLocks(ctx, time.Now().Add(maxLease)) // else these may be the notes of a later batch
}

// putNotes writes notes that readNotes has returned, and updates their revisions.
func (p *Poller) putNotes(ctx context.Context, t *table, notes map[int32]savedNote) error {
	written, err := eachNote(slices.Collect(maps.Keys(notes)), func(part int32) (n savedNote, err error) {
		n = notes[part]
		n.revision, err = p.putNote(ctx, p.noteKey(t, part), n.note, n.revision)
		return n, retryIfChanged(err)
	})
	maps.Copy(notes, written)
	return err
}

// eachNote calls do for all partitions at once.
func eachNote(parts []int32, do func(part int32) (savedNote, error)) (map[int32]savedNote, error) {
	var (
		all errgroup.Group
		mu  sync.Mutex
	)
	notes := make(map[int32]savedNote, len(parts))
	for _, part := range parts {
		all.Go(func() error {
			n, err := do(part)
			mu.Lock()
			defer mu.Unlock()
			notes[part] = n
			return err
		})
	}
	return notes, all.Wait()
}
