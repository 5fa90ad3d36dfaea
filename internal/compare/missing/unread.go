package missing

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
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

// chooseUnread decides which rows of a table need not be fetched.
// To fetch a row is always safe, so all are fetched if the exceptions cannot be listed.
func (r *run) chooseUnread(i int) {
	s := r.found.sides[i]
	if r.Recent || s.keepsOnlyNewest() { // any row may supersede another
		return
	}
	except := slices.Clone(r.ParkedIDs[s.Table.Name])
	for _, m := range s.stream.firstMessages { // the first rows are not newer than themselves
		except = append(except, event.KeyID(m.key))
	}
	if canList(except) {
		conditions := slices.DeleteFunc(s.unreadChoices(), func(c string) bool { return c == "false" })
		s.unread = unread{conditions: conditions, except: except}
	}
}

func canList(ids []string) bool {
	return len(ids) <= mostExcepted && !slices.ContainsFunc(ids, func(id string) bool { return !outboxsql.IsListable(id) })
}

// ignoresUnchosen reports whether the rows of messages outside the window are of no interest. An edge needs them as evidence.
func (s *side) ignoresUnchosen() bool { return s.filter.narrows && s.selection.edge == nil }

// countUnread counts the rows that are not fetched. If they are few, it has them fetched, because the check of the messages would cost more.
func (r *run) countUnread(ctx context.Context, s *side) error {
	u := &s.unread
	u.rows, u.counts = 0, Counts{}
	if len(u.conditions) == 0 {
		return nil
	}

	var group unreadGroup
	rows, _ := r.Tx.Query(ctx, s.unreadQuery(), pgx.QueryExecModeExec) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&group.inside, &group.state, &group.unproven, &group.rows}, func() error {
		u.add(group, s.selection.ageless)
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
	state            rowState
	rows             int64
}

// add counts some rows as readTable and countPart would, for rows that have no message and are not parked.
func (u *unread) add(g unreadGroup, ageless bool) {
	u.rows += g.rows
	if g.unproven {
		u.counts.Unproven += g.rows
	}
	switch {
	case !g.inside:
	case g.state == stateTakenOver:
		u.counts.DoneBefore += g.rows
	case g.state == stateExcluded:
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
// It prepares that read: it adds their ids to unread.except or, if they cannot be listed, drops the widest condition.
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
		} else { // too many to list: fewer rows stay unread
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
			ignored := m.is(unchosen) && s.ignoresUnchosen()
			ofNewRow := m.at.After(r.found.At) && !m.is(outOfTurn)
			needsRow := !ignored && !ofNewRow
			if m.side == side && needsRow && len(ids) <= mostExcepted {
				ids = append(ids, event.KeyID(m.key))
			}
		}
	})
	return ids, err
}
