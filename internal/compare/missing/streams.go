package missing

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/publish"
)

// maxFirsts is how many of a table's first messages are remembered. One is not enough, because its row may be deleted or updated.
const maxFirsts = 1000

// readStreams reads each stream once, up to its present end.
func (r *run) readStreams(ctx context.Context) error {
	return r.eachStream(func(st *publish.Stream, state publish.State, sides map[string]int) error {
		return r.readStream(ctx, st, state, sides)
	})
}

// eachStream calls each once for every stream. sides holds the numbers of its sides, by their tables.
func (r *run) eachStream(each func(st *publish.Stream, state publish.State, sides map[string]int) error) error {
	done := map[string]bool{}
	for i, s := range r.found.sides {
		name := s.Stream.Name
		if done[name] {
			continue
		}
		done[name] = true

		sides := map[string]int{}
		for j, sharing := range r.found.sides {
			if sharing.Stream.Name == name {
				sides[sharing.Table.Name] = j
			}
		}
		if err := each(s.Stream, r.states[i], sides); err != nil {
			return fmt.Errorf("compare stream %s: %w", name, err)
		}
	}
	return nil
}

// readStream reads the messages that the Memory does not have yet.
func (r *run) readStream(ctx context.Context, st *publish.Stream, state publish.State, sides map[string]int) error {
	var remembered uint64 // all sides of a stream remember the same
	for _, i := range sides {
		remembered = r.Memory.sides[i].state.Last
	}

	if state.Last > remembered {
		skipped, err := r.skipOld(ctx, st, state)
		if err != nil {
			return err
		}
		after := max(remembered, skipped)
		if after == 0 {
			after = max(state.First, 1) - 1
		}
		firstUnread, err := r.readMessages(ctx, st, state, after, sides)
		if err != nil {
			return err
		}
		if err := r.noteRemovals(ctx, st, state, firstUnread, sides); err != nil {
			return err
		}
	}

	for _, i := range sides {
		r.Memory.sides[i].state = state
		r.Memory.sides[i].foreignUpTo = r.Sides[i].ForeignUpTo
	}
	return nil
}

// noteRemovals corrects the facts of some sides for what the stream has removed since its state was read.
// It moves their FirstAt to that of the stream now, or to the time of the snapshot if the stream has become empty. firstUnread is from readMessages.
func (r *run) noteRemovals(ctx context.Context, st *publish.Stream, state publish.State, firstUnread uint64, sides map[string]int) error {
	now, err := st.Info(ctx)
	if err != nil {
		return err
	}
	completeSince := retry.Later(state.FirstAt, now.FirstAt)
	if now.Messages == 0 && state.Messages > 0 {
		completeSince = r.snapshot.at
	}
	removedUnread := firstUnread <= state.Last && firstUnread < now.First

	for _, i := range sides {
		r.found.sides[i].stream.FirstAt = completeSince
		if removedUnread {
			if err := r.catchUpWithLimit(i, now); err != nil {
				return err
			}
		}
	}
	return nil
}

// readMessages takes the messages of the sides, which are given by their tables, after a stream sequence and up to state.Last. firstUnread is
// the lowest later sequence that NATS has not delivered: its message was removed, has a subject of others, or is beyond that end.
func (r *run) readMessages(ctx context.Context, st *publish.Stream, state publish.State, after uint64, sides map[string]int) (firstUnread uint64, _ error) {
	var read int64
	doing := "reading stream " + st.Name
	firstUnread = after + 1
	for m, err := range st.ReadWithRetry(ctx, max(state.First, after+1)-1, state.Last) {
		if err != nil {
			return 0, err
		}
		if m.Seq == firstUnread {
			firstUnread++
		}

		id, ok := m.ID(r.Source)
		if !ok {
			continue
		}
		read++
		r.showProgress(doing, read, int64(min(state.Messages, state.Last-after)))
		if i, ok := sides[id.Table]; ok && !id.Left { // Left is a second message of the row, for the place that a feature has left
			if err := r.takeMessage(i, m, &id); err != nil {
				return 0, err
			}
		}
	}
	return firstUnread, nil
}

// earliest returns the earlier of two times. It ignores one that is zero.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
