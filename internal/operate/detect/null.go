package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// startsAsNull reports whether the column is NULL in a row that is inserted without it. PostgreSQL keeps DEFAULT NULL for some types.
func (c *column) startsAsNull() bool {
	return !c.NotNull && (c.Default == "" || strings.HasPrefix(c.Default, "NULL::"))
}

// nullOf returns NULL as a list of values, or nil if the column does not allow it.
func nullOf(c *column) []string {
	if c.NotNull {
		return nil
	}
	return []string{event.Null}
}

// settleNull sets a mark that has pending values, or asks whether NULL is one of them, or the value of unfinished rows.
func (g *guess) settleNull() {
	c := g.t.column(g.mark.Column)
	readings := g.tally.readings(c, g.t.column(g.mark.At), g.mark.Pending)
	text := whichValues(c)
	if len(readings) > 1 {
		text = nullQuestion(c)
	}
	if left := unfinishedValues(g.mark, g.status); len(left) > 0 {
		readings = slices.Concat(withUnfinished(distinct(readings...), left), readings)
		text += " There are rows with " + list(visible(left)) + ", which the old relay may not have finished."
	}
	if len(readings) == 1 {
		g.mark.Pending = readings[0]
		g.setMark()
		return
	}

	q := config.Question{Key: "published", Text: text}
	for _, pending := range readings {
		m := g.mark
		m.Pending = pending
		q.Answers = append(q.Answers, config.Answer{Value: m, Meaning: g.tally.waitsIf(c, pending), Deletes: g.Deletes})
	}
	g.ask(q)
}

// readings returns what the pending values of a column can be, given those that its names, default and indexes show. at is
// the time of publication, or nil.
//
// Rows with NULL may be new, or older than the column. If they are new, a value such as "pending" may mean that a row was
// sent. So there are several readings. Each reading is a complete list of pending values. There is at least one; with more, the user is asked.
func (counts tally) readings(c, at *column, pending []string) [][]string {
	if c.NotNull || slices.Contains(pending, event.Null) {
		return [][]string{pending}
	}

	null := []string{event.Null}
	both := distinct(pending, null)
	nulls := counts.total(outboxsql.Column(c.Name)+" IS NULL", at)
	switch {
	case nulls.hasUntimed() && c.startsAsNull(): // unsent rows have NULL, as new ones would
		return [][]string{null, both, pending}
	case nulls.hasUntimed(): // unsent rows have NULL, although the column has a default
		return [][]string{both, pending}
	case nulls.rows == 0 && c.startsAsNull(): // no row has NULL, so it does no harm to include it
		return [][]string{both}
	}
	return [][]string{pending}
}

func nullQuestion(c *column) string {
	return whichValues(c) + " There are rows with NULL, which may be new ones."
}

func whichValues(c *column) string {
	return "Which values of " + c.Name + " mean that a row waits to be published?"
}
