package missing

import (
	"context"
	"fmt"
	"time"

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

func (r *run) readStream(ctx context.Context, st *publish.Stream, state publish.State, sides map[string]int) error {
	var before publish.State // all sides of a stream remember the same
	for _, i := range sides {
		before = r.Memory.sides[i].state
	}
	afterRead := state
	if state.Last > before.Last {
		skipped, err := r.skipOld(ctx, st, state)
		if err != nil {
			return err
		}
		if err := r.readMessages(ctx, st, state, max(before.Last, skipped), sides); err != nil {
			return err
		}
		if afterRead.FirstAt, err = r.completeSince(ctx, st, state); err != nil {
			return err
		}
	}
	for _, i := range sides {
		known := &r.Memory.sides[i]
		known.state = state
		known.foreignUpTo = r.Sides[i].ForeignUpTo
		r.found.sides[i].stream.State = afterRead
	}
	return nil
}

// completeSince returns the time since which a read of a stream has had every message. The oldest ones may have expired after state was read.
func (r *run) completeSince(ctx context.Context, st *publish.Stream, state publish.State) (time.Time, error) {
	now, err := st.Info(ctx)
	if now.Messages == 0 && state.Messages > 0 {
		return r.found.At, err
	}
	return latest(state.FirstAt, now.FirstAt), err
}

// readMessages takes the messages of the sides, which are given by their tables, after a stream sequence.
func (r *run) readMessages(ctx context.Context, st *publish.Stream, state publish.State, after uint64, sides map[string]int) error {
	var read int64
	doing := "reading stream " + st.Name
	for m, err := range st.ReadWithRetry(ctx, max(state.First, after+1)-1, state.Last) {
		if err != nil {
			return err
		}
		id, ok := m.ID(r.Source)
		if !ok {
			continue
		}
		read++
		r.showProgress(doing, read, int64(min(state.Messages, state.Last-after)))
		if i, ok := sides[id.Table]; ok && !id.Left { // Left is a second message of the row, for the place that a feature has left
			if err := r.takeMessage(i, m, &id); err != nil {
				return err
			}
		}
	}
	return nil
}

// earliest returns the earlier of two times. It ignores one that is zero.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
