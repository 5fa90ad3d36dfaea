package missing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// rowState is what a selection makes of a row. PostgreSQL computes it, with the expression of stateOfRow.
type rowState string

const (
	stateOther     rowState = ""  // outside the window, or older than the stream
	stateExpected  rowState = "e" // it must have a message
	stateNearEdge  rowState = "n" // expected, but it may be at the edge
	stateDoubtful  rowState = "d" // not expected, but it may never have been published
	statePending   rowState = "p" // polling or the slot has yet to publish it
	stateNotDue    rowState = "f" // its due time is in the future
	stateTakenOver rowState = "t" // another relay had sent it before the first start
	stateExcluded  rowState = "x" // outside outboxes[].only or, with polling, neither pending nor done
)

func (s rowState) isExpected() bool { return s == stateExpected || s == stateNearEdge }

func (s rowState) literal() string { return "'" + string(s) + "'" }

// stateOfRow returns the SQL expression for the state of a row. The first condition that holds decides.
func (s *side) stateOfRow() string {
	ifExpected := stateExpected.literal()
	if edge := s.selection.edge; edge != nil {
		ifExpected = "CASE WHEN " + edge.rows + " THEN " + stateNearEdge.literal() + " ELSE " + ifExpected + " END"
	}

	sql := "CASE"
	when := func(condition, result string) { sql += " WHEN " + condition + " THEN " + result }
	if s.request.heldFrom > 0 {
		when(written(">=", s.request.heldFrom), statePending.literal())
	}
	when(outboxsql.And(s.windowRows(), s.selection.expected), ifExpected)
	if s.sql.Due != "" {
		when(outboxsql.And(s.sql.Unpublished(), "NOT "+s.sql.Times().IsDue()), stateNotDue.literal())
	}
	if s.sql.Marks {
		when(s.sql.Unpublished(), statePending.literal())
	}
	when(s.takenOver, stateTakenOver.literal())
	when(not(s.publishedRows()), stateExcluded.literal())
	when(s.selection.doubtful, stateDoubtful.literal())
	return sql + " ELSE " + stateOther.literal() + " END"
}

// publishedRows returns the condition for the rows that should have been published by now. With polling, their mark says so.
func (t *table) publishedRows() string {
	if t.sql.Marks {
		return outboxsql.And(t.sql.Done(), t.sql.Times().IsDue())
	}
	return outboxsql.And(t.sql.Ours(), t.sql.Times().IsDue())
}

// windowRows returns the condition for the rows in the window that tidegate should have published.
func (t *table) windowRows() string {
	return outboxsql.And(t.publishedRows(), not(t.takenOver), t.filter.rows)
}

// windowQuery returns the statement that reads the identity of each row of windowRows.
func (t *table) windowQuery() string {
	return "SELECT " + t.identity() + t.sql.From() + " WHERE " + t.windowRows() + " ORDER BY " + t.order.SQL()
}

// The columns of rowsQuery.
const (
	stateColumn = iota
	tableColumn
	ctidColumn
	originColumn
	xminColumn
	inWindowColumn
	markedColumn
	identityColumns // those of table.identity begin here
)

// markedRows returns the condition for Counts.Marked. Before a takeover is recorded, those are all rows that it would cover, such as a row
// with the status FAILED. A recovery says of marked rows that they may arrive twice, so it takes only those that are known to be done.
func (s *side) markedRows() string {
	if s.sql.MarkColumn() != "" && !s.Takeover.Recorded && !s.request.window.Recovery {
		return s.sql.Settled()
	}
	return s.sql.KnownDone()
}

// rowsQuery returns the statement that fetches the rows of a comparison, in the table's order.
func (s *side) rowsQuery() string {
	origin := fmt.Sprintf("CASE WHEN %s THEN %d WHEN %s THEN %d ELSE %d END", s.selection.unsent, unsent, s.selection.unproven, unproven, sent)
	columns := []string{s.stateOfRow(), outboxsql.AddressColumns, origin, "t.xmin", s.filter.rows, s.markedRows(), s.identity()}
	where := outboxsql.And(s.selection.fetched, not(s.unreadRows()))

	// The server cannot know when few rows are fetched, and would walk a whole index to save sorting them. A first key that is the same in
	// all rows keeps it from that.
	order := s.order.SQL()
	if s.selection.fetched != "true" || s.unread.rows > 0 {
		order = "t.ctid IS NULL, " + order
	}
	return "SELECT " + strings.Join(columns, ", ") + s.sql.From() + " WHERE " + where + " ORDER BY " + order
}

// unreadQuery returns the statement that counts the rows which are not fetched. Each of its results is an unreadGroup.
func (s *side) unreadQuery() string {
	groups := "(" + s.filter.rows + ") IS TRUE, " + s.stateOfRow() + ", (" + s.selection.unproven + ") IS TRUE"
	return "SELECT " + groups + ", count(*)" + s.sql.From() + " WHERE " + s.unreadRows() + " GROUP BY 1, 2, 3"
}

// countUnfetchedQuery returns the statement that counts the rows of the window which meet a condition and are not fetched, except those with
// some ids.
func (s *side) countUnfetchedQuery(condition string, except []string) string {
	others := outboxsql.And(not(s.selection.fetched), not(s.sql.HasID(except))) // in FILTER, these cost nothing for most rows
	where := outboxsql.And(s.windowRows(), s.sql.ID()+" IS NOT NULL", condition)
	return "SELECT count(*) FILTER (WHERE " + others + ")" + s.sql.From() + " WHERE " + where
}

// unreadRows returns the condition for the rows that are only counted. It may be NULL.
func (s *side) unreadRows() string {
	if len(s.unread.conditions) == 0 {
		return "false"
	}
	mayBeUnpublished := outboxsql.Or(s.selection.doubtful, s.selection.unsent)
	return outboxsql.And(s.unread.conditions[0], not(mayBeUnpublished), s.sql.ID()+" IS NOT NULL", not(s.sql.HasID(s.unread.except)))
}

// unreadChoices returns conditions for rows that need only be counted, the widest first. Some may be "false".
// The first one is tried, and checkUnread falls back to the next. No condition may hold for an expected row, because a row that is not fetched is
// never called missing.
func (s *side) unreadChoices() []string {
	// For a bare IN, the planner would expect few rows, and sort them to count them.
	unjudged := fmt.Sprintf("coalesce(%s IN (%s, %s, %s), true)", s.stateOfRow(), stateOther.literal(), stateTakenOver.literal(), stateExcluded.literal())
	if !s.filter.narrows {
		return []string{all(s.selection.expired, unjudged)}
	}

	outside := not(s.filter.rows)
	if s.filter.aggregate != "" { // the server cannot count the rows of the window
		unjudged = outside
	}
	expired := all(s.selection.expired, unjudged)
	proven := not(s.selection.unproven) // a repair has to find the messages of the others, also outside its window
	if !s.ignoresUnchosen() {
		return []string{all(expired, proven)}
	}

	// If too many rows outside the window have messages that seem to be in it, the second choice has only rows from long before the stream.
	longBefore := all(outside, s.dated("<", s.stream.FirstAt.Add(-LookBack)))
	if s.stream.Messages == 0 {
		longBefore = "false"
	}
	return []string{all(outboxsql.Or(outside, expired), proven), all(outboxsql.Or(longBefore, expired), proven)}
}

// written returns the condition that compares the transaction which has last written a row with another.
func written(operator string, xid uint64) string {
	return fmt.Sprint(outboxsql.RowXID, " ", operator, " ", xid)
}

// all is outboxsql.And, but returns "false" if a term is. Use it where a caller compares the result with "false".
func all(terms ...string) string {
	if slices.Contains(terms, "false") {
		return "false"
	}
	return outboxsql.And(terms...)
}

// not negates a condition. Unlike NOT, it turns NULL into true.
func not(condition string) string { return "(" + condition + ") IS NOT TRUE" }
