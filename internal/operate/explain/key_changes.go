package explain

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// shownChanges is how many of a key's messages are listed.
const shownChanges = 10

// keyChange is a message about a key, or a marker that may have ended its row.
type keyChange struct {
	*publish.Message
	// begin is the stream sequence at which the snapshot of a snapshot_end has begun, or 0 if the stream lacks that marker.
	begin uint64
}

func actionOf(m *publish.Message) changes.Action {
	return changes.Action(m.Header.Get(event.HeaderEventType))
}

// leavesRow reports whether consumers have the row after one of the messages that findChanges lists.
func leavesRow(m *publish.Message) bool {
	return actionOf(m) != changes.Removed && !actionOf(m).IsMarker()
}

// findChanges lists the last messages about the key, and returns the newest. The marker that has ended the row is one of them: a TRUNCATE, or the
// end of a complete snapshot that lacks it. The list is e.out.Copies, the oldest first. newest is nil if there is none. A missing stream is a
// *publish.LostError.
func (e *explaining) findChanges(ctx context.Context) (newest *publish.Message, err error) {
	stream, err := e.conn.OpenStream(ctx, e.out.Stream, e.outbox.Filters())
	if err != nil {
		return nil, err
	}
	found, err := e.readChanges(ctx, stream)
	if err != nil {
		return nil, err
	}

	var doubted uint64 // the end of the last snapshot after newest that proves nothing
	for _, c := range found {
		if actionOf(c.Message).IsMarker() && newest != nil && !leavesRow(newest) {
			continue
		}
		if actionOf(c.Message) == changes.SnapshotEnd {
			whole, err := hasAll(ctx, stream, c.begin, c.Seq)
			if err != nil {
				return nil, err
			}
			if !whole {
				doubted = c.Seq
				continue
			}
		}
		newest, doubted = c.Message, 0
		e.out.Copies = append(e.out.Copies[max(0, len(e.out.Copies)+1-shownChanges):], c.Message)
	}

	if doubted > 0 {
		e.out.Notes = append(e.out.Notes, fmt.Sprintf("it is not known whether the snapshot that ends at sequence %d had this row, "+
			"because stream %s has removed messages from the time of that snapshot", doubted, e.out.Stream))
	}
	return newest, nil
}

// readChanges returns the last messages about the key. After each one that leaves a row come the ends of the snapshots in which no message about
// the key was found, and the first TRUNCATE. A snapshot of an area has no markers, and one that was abandoned has no end.
func (e *explaining) readChanges(ctx context.Context, stream *publish.Stream) (found []keyChange, err error) {
	state, err := stream.Info(ctx)
	if err != nil {
		return nil, err
	}

	var (
		exists bool
		last   uint64                // the stream sequence of the last message about the key
		copied string                // the last run that has copied the row
		begins = map[string]uint64{} // by run
	)
	for m, err := range stream.Read(ctx, e.searchAfter(state), state.Last) {
		if err != nil {
			return nil, err
		}
		id, ok := missing.RowMessageID(m, e.Source.Config.Source.Name, e.out.Table)
		if !ok {
			continue
		}
		_, key, _ := m.Aggregate()
		switch action := actionOf(m); {
		case action == changes.SnapshotBegin:
			begins[id.Run] = m.Seq
		case action == changes.SnapshotEnd:
			// Any message since the beginning keeps the row: a snapshot leaves out some of the rows that change meanwhile.
			begin := begins[id.Run]
			changedMeanwhile := begin > 0 && last > begin
			hasRow := copied == id.Run || changedMeanwhile
			if exists && !hasRow {
				found = append(found, keyChange{m, begin})
			}
		case action == changes.Truncated:
			if exists {
				found, exists = append(found, keyChange{Message: m}), false
			}
		case key == e.out.ID:
			found = append(found[max(0, len(found)+1-shownChanges):], keyChange{Message: m})
			exists, last, copied = leavesRow(m), m.Seq, cmp.Or(id.Run, copied)
		}
	}
	return found, nil
}

// hasAll reports whether a stream still has every message from sequence first to last. Otherwise a removed one may have been about any row.
// It must be called after those messages were searched, because the stream can remove some during a search. It changes the subjects that stream reads.
func hasAll(ctx context.Context, stream *publish.Stream, first, last uint64) (bool, error) {
	state, err := stream.Info(ctx)
	if err != nil || first < max(state.First, 1) {
		return false, err
	}
	if state.Deleted == 0 {
		return true, nil
	}

	stream.ReadOnly([]string{">"})
	next := first
	for m, err := range stream.Read(ctx, first-1, last) {
		if err != nil || m.Seq != next {
			return false, err
		}
		next++
	}
	return next > last, nil
}
