package missing

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A row that is older than the stream, or outside the window, is never called missing. So the server only counts such rows. A few of them have a
// message all the same, as after a repair. That message then seems to have no row, and the table is read again with its id.

// mostExcepted limits the ids in a statement, so that the server can hash them in its default work_mem.
const mostExcepted = 20_000

// unread describes the rows of a table that are not fetched.
type unread struct {
	// conditions holds the choices, the widest first. The first one applies.
	conditions []string
	// except holds the ids of rows that are fetched although they meet it.
	except []string
	// checked means that none of the other rows has a message that counts.
	checked bool
	// rows counts them all, and counts has their share of the result.
	rows   int64
	counts Counts
}

// unreadRows returns the condition for the rows that are not fetched. It may be NULL.
func (s *side) unreadRows() string {
	if len(s.unread.conditions) == 0 {
		return "false"
	}
	mayBeUnpublished := outboxsql.Or(s.candidate, s.unsent)
	return outboxsql.And(s.unread.conditions[0], not(mayBeUnpublished), s.t.ID()+" IS NOT NULL", not(s.t.HasID(s.unread.except)))
}

func not(condition string) string { return "(" + condition + ") IS NOT TRUE" }

// chooseUnread decides which rows of a table need not be fetched.
func (r *run) chooseUnread(i int) {
	s := r.found.sides[i]
	if r.Recent || s.limited { // any row may supersede another
		return
	}
	except := slices.Clone(r.ParkedIDs[s.Table.Name])
	for _, m := range r.Memory.sides[i].firsts { // the first rows are not newer than themselves
		except = append(except, event.KeyID(m.key))
	}
	if canList(except) {
		conditions := slices.DeleteFunc(s.unreadChoices(r.states[i]), func(c string) bool { return c == "false" })
		s.unread = unread{conditions: conditions, except: except}
	}
}

func canList(ids []string) bool {
	return len(ids) <= mostExcepted && !slices.ContainsFunc(ids, func(id string) bool { return !outboxsql.IsListable(id) })
}

// unreadChoices returns unread.conditions. Some may be "false".
func (s *side) unreadChoices(state publish.State) []string {
	unjudged := "coalesce(" + s.state() + " IN (" + doneBefore + ", " + excluded + "), true)"
	if len(s.terms) == 0 {
		return []string{all(s.expired, unjudged)}
	}

	outside := not(outboxsql.And(s.terms...))
	if s.aggregate != "" { // the server cannot count the rows of the window
		unjudged = outside
	}
	proven := not(s.unproven) // a repair has to find the messages of the others, also outside its window
	expired := all(s.expired, unjudged)
	if !s.ignoresUnchosen() {
		return []string{all(expired, proven)}
	}
	longBefore := all(outside, s.dated("<", state.FirstAt.Add(-LookBack)))
	if state.Messages == 0 {
		longBefore = "false"
	}
	return []string{all(outboxsql.Or(outside, expired), proven), all(outboxsql.Or(longBefore, expired), proven)}
}

// ignoresUnchosen reports whether the rows of messages outside the window are of no interest. An edge needs them as evidence.
func (s *side) ignoresUnchosen() bool { return len(s.terms) > 0 && s.edge == nil }

// countUnread counts the rows that are not fetched. If they are few, it has them fetched, because the check of the messages would cost more.
func (r *run) countUnread(ctx context.Context, s *side) error {
	u := &s.unread
	u.rows, u.counts = 0, Counts{}
	if len(u.conditions) == 0 {
		return nil
	}

	var group unreadGroup
	sql := "SELECT (" + outboxsql.And(s.terms...) + ") IS TRUE, coalesce((" + s.state() + ")::text, ''), (" + s.unproven + ") IS TRUE, count(*)" +
		s.t.From() + " WHERE " + s.unreadRows() + " GROUP BY 1, 2, 3"
	rows, _ := r.Tx.Query(ctx, sql, pgx.QueryExecModeExec) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&group.inside, &group.state, &group.unproven, &group.rows}, func() error {
		u.add(group, s.ageless)
		return nil
	})
	if u.rows <= r.Memory.messages.count()/4 {
		*u = unread{}
	}
	return err
}

// unreadGroup counts rows that are alike.
type unreadGroup struct {
	inside, unproven bool
	state            string
	rows             int64
}

// add counts some rows as readTable and settle would, for rows that have no message and are not parked.
func (u *unread) add(g unreadGroup, ageless bool) {
	u.rows += g.rows
	if g.unproven {
		u.counts.Unproven += g.rows
	}
	switch {
	case !g.inside:
	case g.state == doneBefore:
		u.counts.DoneBefore += g.rows
	case g.state == excluded:
		u.counts.Excluded += g.rows
	default:
		u.counts.Older += g.rows
		u.counts.NotExamined += g.rows
		if ageless {
			u.counts.UnknownAge += g.rows
		}
	}
}

// checkUnread looks for messages whose rows may not have been fetched. again means that the tables have to be read once more.
func (r *run) checkUnread() (again bool, err error) {
	for i, s := range r.found.sides {
		u := &s.unread
		if u.rows == 0 || u.checked {
			continue
		}
		ids, err := r.idsWithoutRow(i)
		if err != nil {
			return false, err
		}
		again = again || len(ids) > 0
		if except := slices.Concat(u.except, ids); canList(except) {
			u.except, u.checked = except, true
		} else {
			u.conditions = u.conditions[1:]
		}
	}
	return again, nil
}

// idsWithoutRow returns the ids in a side's messages that have found no row. The list ends once it is longer than mostExcepted.
func (r *run) idsWithoutRow(side int) (ids []string, err error) {
	s := r.found.sides[side]
	err = r.eachJoined(func(b *joined) {
		for _, m := range slices.Concat(b.extra, b.repeated) {
			ignored := m.flags&unchosen != 0 && s.ignoresUnchosen()
			ofNewRow := m.at.After(r.found.At) && m.flags&outOfTurn == 0
			if m.side == side && !ignored && !ofNewRow && len(ids) <= mostExcepted {
				ids = append(ids, m.ID)
			}
		}
	})
	return ids, err
}
