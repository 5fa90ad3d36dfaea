package missing

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Flags in a message's record.
const (
	redelivered = 1 << iota // deliberately delivered once more
	unseen                  // committed later: the snapshot may not have the row
	beforeTable             // its row may have been deleted because it is old
	reused                  // another event had the same id shortly before
	outOfTurn               // published again, or after it was parked
)

const maxFirsts = 1000

// readStreams reads each stream once, up to its present end.
func (r *run) readStreams(ctx context.Context) error {
	done := map[string]bool{}
	for _, s := range r.found.sides {
		if done[s.Stream.Name] {
			continue
		}
		done[s.Stream.Name] = true
		if err := r.readStream(ctx, s.Stream); err != nil {
			return fmt.Errorf("compare stream %s: %w", s.Stream.Name, err)
		}
	}
	return nil
}

func (r *run) readStream(ctx context.Context, st *publish.Stream) error {
	sides := map[string]int{}
	var state, before publish.State
	for i, s := range r.found.sides {
		if s.Stream.Name == st.Name {
			sides[s.Table.Name], state, before = i, r.states[i], r.Memory.sides[i].state
		}
	}
	if state.Last > before.Last {
		skipped, err := r.skipOld(ctx, st, state)
		if err != nil {
			return err
		}
		if err := r.readMessages(ctx, st, state, max(before.Last, skipped), sides); err != nil {
			return err
		}
	}
	for _, i := range sides {
		known, counts := &r.Memory.sides[i], &r.found.Tables[i]
		known.state, known.foreignUpTo = state, r.Sides[i].ForeignUpTo
		counts.Messages, counts.Late, counts.Redelivered = known.messages, known.late, known.redelivered
		if err := r.begin(ctx, i, state); err != nil {
			return err
		}
	}
	return nil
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
	known.messages++
	p, late, flags := m.Position(), m.Header.Get(event.HeaderLate), uint64(0)
	if id.Run != "" {
		flags |= redelivered
		known.redelivered++
	}
	if late != "" && late != event.LateInitial {
		flags |= outOfTurn
		known.late++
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
	if len(known.firsts) < maxFirsts && !m.At.Before(s.As.Moved) && (!trimmed || flags&outOfTurn == 0) {
		known.firsts = append(known.firsts, stored)
	}
	if id.Reused {
		flags |= reused
	}
	if err := r.Memory.messages.add(r.rowKey(i, undated(id.Key)), []byte(id.Key), uint64(i), m.Seq, flags, stored.aggregate, uint64(m.At.UnixMicro())); err != nil {
		return err
	}
	if late != "" || p.IsZero() || m.Seq <= s.ForeignUpTo {
		return nil
	}
	key := event.AggregateKey(r.key[:0], id.Table, []byte(aggType), []byte(aggID))
	return r.Memory.positions.add(key, []byte(id.Key), uint64(i), m.Seq, uint64(p.Timeline), uint64(p.Commit), uint64(p.Index), maphash.Bytes(r.Memory.positions.seed, key))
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

func latest(a, b time.Time) time.Time {
	if b.After(a) {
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
	// A stream that has never removed a message should have every row, except those that an operator has left out, or
	// that were published to another stream.
	since := latest(r.Dismissed, s.As.Moved)
	if !since.IsZero() { // a created_at that was added later may have given old rows a new time
		since = latest(since, s.As.Redated.Add(time.Microsecond))
	}
	expected, none := "false", len(r.Memory.sides[i].firsts) == 0
	if state.First <= 1 && !s.RemovesConsumed() && (!r.Begun || none && !r.Window.Recovery) {
		if expected = "true"; !since.IsZero() && s.t.CreatedName() != "" {
			expected = s.t.Ready(">=", since)
		} else if !since.IsZero() {
			expected = "false"
		}
	}
	begun, byOrder := expected, false
	if r.Window.Recovery || expected != "true" {
		var err error
		if begun, byOrder, err = r.beginning(ctx, i, state); err != nil {
			return err
		}
	}
	if r.Window.Recovery {
		own, err := s.ownRows(ctx, r.Tx)
		if err != nil {
			return err
		}
		s.doubt(outboxsql.And(expected, own), r.Window.Doubtful)
	} else if expected != begun {
		begun = outboxsql.Or(expected, begun)
	}
	if !r.NotBefore.IsZero() && !r.Window.Recovery && s.t.CreatedName() != "" {
		recent := s.t.Ready(">=", r.NotBefore)
		if s.exact && byOrder { // the stream would have such a row if it had been published, however it is dated
			recent += " OR " + s.candidate
		}
		begun += " AND (" + recent + ")"
	}
	if byOrder && !r.Recent {
		s.openEdge(state, r.Memory.sides[i].firsts[0].at)
	}
	s.terms = append(s.terms, "("+begun+" OR "+s.certain+")")
	return nil
}

// beginning returns the condition for the rows whose messages the stream has not removed. byOrder means that it names the order values of the
// first such row.
func (r *run) beginning(ctx context.Context, i int, state publish.State) (condition string, byOrder bool, err error) {
	s := r.found.sides[i]
	if r.Window.Recovery && s.RemovesConsumed() || len(r.Memory.sides[i].firsts) == 0 && state.First <= 1 {
		return "false", false, nil
	}
	if s.ordered {
		for _, m := range r.Memory.sides[i].firsts {
			orderValues, err := s.readOrderValues(ctx, r.Tx, event.KeyID(m.key), func(key, aggregateID []byte) bool {
				return m.isOf(string(key), hashID(aggregateID), &s.As)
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
	return s.t.Ready(">=", latest(state.FirstAt, s.As.Moved)), false, nil
}
