package missing

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Flags in a message's record.
const (
	redelivered = 1 << iota // deliberately delivered once more
	unseen                  // committed later: the snapshot may not have the row
	beforeTable             // its row may have been deleted because it is old
	reused                  // another event had the same id shortly before
)

// firsts holds the keys of a table's first messages in its stream. The first of them whose row still exists shows where the
// stream begins.
type firsts struct {
	side int
	keys []storedKey
}

const maxFirsts = 1000

// readStreams reads each stream once, up to its present end.
func (r *run) readStreams(ctx context.Context) error {
	done := map[string]bool{}
	for _, s := range r.found.sides {
		if done[s.Stream.Name] {
			continue
		}
		done[s.Stream.Name] = true
		if err := r.readStream(ctx, s.Stream, s.Absent); err != nil {
			return fmt.Errorf("compare stream %s: %w", s.Stream.Name, err)
		}
	}
	return nil
}

func (r *run) readStream(ctx context.Context, st *publish.Stream, absent bool) (err error) {
	sides := map[string]int{}
	for i, s := range r.found.sides {
		if s.Stream.Name == st.Name {
			sides[s.Table.Name] = i
		}
	}
	var state publish.State
	if !absent {
		if state, err = st.Info(ctx); err != nil {
			return err
		}
		if err := r.readMessages(ctx, st, state, sides); err != nil {
			return err
		}
	}
	for _, i := range sides {
		if err := r.begin(ctx, i, state); err != nil {
			return err
		}
	}
	return nil
}

// readMessages takes the messages of the sides, which are given by their tables.
func (r *run) readMessages(ctx context.Context, st *publish.Stream, state publish.State, sides map[string]int) error {
	var read int64
	doing := "reading stream " + st.Name
	for m, err := range st.ReadWithRetry(ctx, max(state.First, 1)-1, state.Last) {
		if err != nil {
			return err
		}
		id, ok := m.ID(r.Source)
		if !ok {
			continue
		}
		read++
		r.showProgress(doing, read, int64(state.Messages))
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
	s, counts := r.found.sides[i], &r.found.Tables[i]
	counts.Messages++
	p, late, flags := m.Position(), m.Header.Get(event.HeaderLate), uint64(0)
	if id.Run != "" {
		flags |= redelivered
		counts.Redelivered++
	}
	if late != "" {
		counts.Late++
	}
	if p.Commit >= r.Upto && m.Seq > s.ForeignUpTo || p.IsUnannounced() { //nolint:staticcheck // such messages of format 1 never had a row
		flags |= unseen
	}
	if made := earliest(m.CommittedAt(), m.At); !s.began.IsZero() && made.Before(s.began) || made.Before(r.DeletedBefore) || r.mayBeDeleted(late, id.Key) {
		flags |= beforeTable
	}
	aggType, aggID, _ := m.Aggregate()
	stored := storedKey{id.Key, hashID(aggID), m.At}
	// An old row that was published again does not show that the stream still has the messages of the rows after it.
	if f := &r.firsts[i]; len(f.keys) < maxFirsts && (!trimmed || late == "" || late == event.LateInitial) {
		f.keys = append(f.keys, stored)
	}
	if id.Reused {
		flags |= reused
	}
	if err := r.messages.add(r.rowKey(i, undated(id.Key)), []byte(id.Key), uint64(i), m.Seq, flags, stored.aggregate, uint64(m.At.UnixMicro())); err != nil {
		return err
	}
	if late != "" || p.IsZero() || m.Seq <= s.ForeignUpTo {
		return nil
	}
	key := event.AggregateKey(r.key[:0], id.Table, []byte(aggType), []byte(aggID))
	return r.positions.add(key, []byte(id.Key), uint64(i), m.Seq, uint64(p.Timeline), uint64(p.Commit), uint64(p.Index), maphash.Bytes(r.positions.seed, key))
}

// mayBeDeleted reports whether the row of a message may be old enough to have been deleted, although the message is not. A late message
// is younger than its row by any amount, and its key shows the row's age only if the id is no uuid.
func (r *run) mayBeDeleted(late, key string) bool {
	return !r.DeletedBefore.IsZero() && (createdBy(key, r.DeletedBefore) || late != "" && undated(key) == key)
}

func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// begin leaves out the rows that are older than the stream's first message, unless the window has a start of its own. Rows of a gap
// that were certainly not published are compared all the same.
func (r *run) begin(ctx context.Context, i int, state publish.State) error {
	s := r.found.sides[i]
	if r.Window.Bounded() {
		return nil
	}
	begun, byOrder, err := r.beginning(ctx, i, state)
	if err != nil {
		return err
	}
	if !r.NotBefore.IsZero() && !r.Window.Recovery && s.t.CreatedName() != "" {
		recent := s.t.Ready(">=", r.NotBefore)
		if s.exact && byOrder { // the stream would have such a row if it had been published, however it is dated
			recent += " OR " + s.candidate
		}
		begun += " AND (" + recent + ")"
	}
	s.terms = append(s.terms, "("+begun+" OR "+s.certain+")")
	return nil
}

// beginning returns the condition for the rows whose messages the stream has not removed. byOrder means that it names the place of the
// first such row.
func (r *run) beginning(ctx context.Context, i int, state publish.State) (condition string, byOrder bool, err error) {
	s := r.found.sides[i]
	switch none := len(r.firsts[i].keys) == 0; {
	case r.Window.Recovery && (s.RemovesConsumed() || none && state.First <= 1):
		return "false", false, nil
	case state.First <= 1 && !r.Window.Recovery && (!r.Begun || none):
		return "true", false, nil
	}
	if s.ordered {
		for _, m := range r.firsts[i].keys {
			orderValues, err := s.readOrderValues(ctx, r.Tx, event.KeyID(m.key), func(key, aggregateID []byte) bool {
				return m.isOf(string(key), hashID(aggregateID))
			})
			if errors.Is(err, pgx.ErrNoRows) {
				continue
			}
			if err != nil {
				return "", false, err
			}
			return "(" + s.order.Compare(">=", orderValues) + ")", true, nil
		}
	}
	if s.t.CreatedName() == "" || state.Messages == 0 { // nothing shows where the stream begins
		return "false", false, nil
	}
	return s.t.Ready(">=", state.FirstAt), false, nil
}
