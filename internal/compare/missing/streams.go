package missing

import (
	"context"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Flags in a message's record.
const (
	redelivered = 1 << iota // deliberately delivered once more
	unseen                  // committed later: the snapshot may not have the row
	beforeTable             // its row may have been deleted because it is old
	reused                  // another event had the same id shortly before
	outOfTurn               // published again, or after it was parked
	republished             // by a repair or a replay, so newer events of its aggregate may precede it
	unchosen                // its own headers put it outside the window
)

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
		if err := r.begin(ctx, i, afterRead); err != nil {
			return err
		}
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
		if i, ok := sides[id.Table]; ok {
			if err := r.takeMessage(i, m, &id, state.First > 1); err != nil {
				return err
			}
		}
	}
	return nil
}

// takeMessage writes a message to the spools for the join and for the order check. trimmed means that the stream has removed older ones.
func (r *run) takeMessage(i int, m *publish.Message, id *event.MsgID, trimmed bool) error {
	if id.Left { // a second message of the row, for the place that the feature left
		return nil
	}
	s, known := r.found.sides[i], &r.Memory.sides[i]
	p := m.Position()
	late := m.Header.Get(event.HeaderLate)
	var flags uint64
	if id.Run != "" {
		flags |= redelivered
	}
	if late != "" && late != event.LateInitial {
		flags |= outOfTurn
	}
	if late == event.LateRepair || late == event.LateReplay {
		flags |= republished
	}
	afterSnapshot := p.Commit >= r.Upto && m.Seq > s.ForeignUpTo
	if afterSnapshot || p.IsUnannounced() { //nolint:staticcheck // such messages of format 1 never had a row
		flags |= unseen
	}
	made := earliest(m.CommittedAt(), m.At)
	if made.Before(r.DeletedBefore) || r.mayBeDeleted(late, id.Key) {
		flags |= beforeTable
	}
	aggType, aggID, _ := m.Aggregate()
	concerned := r.Window.concerns(id.Table, aggType, aggID)
	if !concerned || !r.Window.spans(made) {
		flags |= unchosen
	}
	stored := storedKey{id.Key, hashID(aggID), m.At}
	// An old row that was published again does not show that the stream still has the messages of the rows after it.
	showsBeginning := !trimmed || flags&outOfTurn == 0
	if len(known.firsts) < maxFirsts && !m.At.Before(s.As.Moved) && showsBeginning {
		known.firsts = append(known.firsts, firstMessage{stored, late != ""})
	}
	if id.Reused {
		flags |= reused
	}
	at := uint64(m.At.UnixMicro())
	delay := at - uint64(made.UnixMicro())
	if err := r.Memory.messages.add(r.rowKey(i, undated(id.Key)), []byte(id.Key), uint64(i), m.Seq, flags, stored.aggregate, at, delay); err != nil {
		return err
	}
	unordered := late != "" || p.IsZero() || m.Seq <= s.ForeignUpTo
	if unordered || !concerned {
		return nil
	}
	key := event.AggregateKey(r.key[:0], id.Table, []byte(aggType), []byte(aggID))
	return r.Memory.positions.add(key, []byte(id.Key), uint64(i), m.Seq, uint64(p.Timeline), uint64(p.Commit), uint64(p.Index), maphash.Bytes(r.Memory.positions.seed, key))
}

// mayBeDeleted reports whether the row of a message may be old enough to have been deleted, although the message is not. A late message
// is younger than its row by any amount, and its key shows the row's age only if the id is no uuid.
func (r *run) mayBeDeleted(late, key string) bool {
	if r.DeletedBefore.IsZero() {
		return false
	}
	if createdBy(key, r.DeletedBefore) {
		return true
	}
	return late != "" && undated(key) == key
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
