package missing

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// scope holds what decides which rows a window without a start selects. The strings are SQL conditions.
type scope struct {
	// expected is for the rows that the stream should have because it has never removed a message.
	expected string
	// begun is for the rows from the table's first message on.
	begun string
	// certain is for the rows of a gap or a boundary that are selected whatever their age.
	certain string

	// recovery is Window.Recovery. To a recovery, a row that is merely expected is doubtful.
	recovery bool
	// recent is for the rows that Comparison.NotBefore leaves in. It is empty if there is no such limit.
	recent string
}

// selects returns the condition for the selected rows.
func (c scope) selects() string {
	rows := c.begun
	if !c.recovery && c.expected != c.begun {
		rows = outboxsql.Or(c.expected, c.begun)
	}
	if c.recent != "" {
		rows += " AND (" + c.recent + ")"
	}
	return "(" + rows + " OR " + c.certain + ")"
}

// begin leaves out the rows that are older than the stream's first message, unless the window has a start of its own. Rows of a gap
// that were certainly not published are compared all the same.
func (r *run) begin(ctx context.Context, i int, state publish.State) error {
	s := r.found.sides[i]
	if r.Window.Bounded() {
		return nil
	}
	expected := r.expectedRows(i, state)
	begun := expected
	var first *start
	if r.Window.Recovery || expected != "true" {
		var err error
		if begun, first, err = r.beginning(ctx, i, state); err != nil {
			return err
		}
	}
	if r.Window.Recovery {
		own, err := s.ownRows(ctx, r.Tx)
		if err != nil {
			return err
		}
		s.doubt(outboxsql.And(expected, own), r.Window.Doubtful)
	}
	rows := scope{expected: expected, begun: begun, certain: s.certain, recovery: r.Window.Recovery}
	if !r.NotBefore.IsZero() && !r.Window.Recovery && s.t.CreatedName() != "" {
		rows.recent = s.t.Ready(">=", r.NotBefore)
		if s.exact && first != nil { // the stream would have such a row if it had been published, however it is dated
			rows.recent += " OR " + s.candidate
		}
	}
	if first != nil && !r.Recent {
		s.openEdge(state, r.Memory.sides[i].firsts[0].at, first.since)
	}
	if state.First > 1 {
		s.expired = not(begun)
	}
	counted := first != nil && first.isCounted()
	s.ageless = s.t.CreatedName() == "" && !counted && !s.RemovesConsumed()
	s.recent = rows.selects()
	return nil
}

// expectedRows returns scope.expected. A stream that has never removed a message should have every row, except those that an operator
// has left out, or that were published to another stream.
func (r *run) expectedRows(i int, state publish.State) string {
	s := r.found.sides[i]
	if state.First > 1 || s.RemovesConsumed() {
		return "false"
	}
	hasMessages := len(r.Memory.sides[i].firsts) > 0
	if r.Begun && (hasMessages || r.Window.Recovery) {
		return "false"
	}
	since := latest(r.Dismissed, s.As.Moved)
	if since.IsZero() {
		return "true"
	}
	if s.t.CreatedName() == "" { // nothing shows which rows are newer
		return "false"
	}
	// A created_at that was added later may have given old rows a new time.
	return s.t.Ready(">=", latest(since, s.As.Redated.Add(time.Microsecond)))
}

// beginning returns the condition for the rows whose messages the stream has not removed. first is nil unless the rows of the table's first
// messages have shown that.
func (r *run) beginning(ctx context.Context, i int, state publish.State) (condition string, first *start, err error) {
	s := r.found.sides[i]
	mayBeConsumed := r.Window.Recovery && s.RemovesConsumed()
	neverStored := len(r.Memory.sides[i].firsts) == 0 && state.First <= 1
	if mayBeConsumed || neverStored {
		return "false", nil, nil
	}
	rows, err := s.readFirstRows(ctx, r.Tx, r.Memory.sides[i].firsts)
	if err != nil {
		return "", nil, err
	}
	began := latest(state.FirstAt, s.As.Moved)
	if len(rows) > 0 {
		complete := latest(began, r.Dismissed)
		if r.Begun || s.limited { // messages of others may be older than rows that were skipped or superseded
			complete = time.Time{}
		}
		first = s.startAt(rows, complete, r.found.At)
		return first.newer(), first, nil
	}
	if state.Messages == 0 { // nothing shows where the stream begins
		return "false", nil, nil
	}
	return s.dated(">", s.datedAfter(began)), nil, nil
}
