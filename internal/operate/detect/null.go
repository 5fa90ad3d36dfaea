package detect

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// labels are values of a status. event.Null is encoded as null.
type labels []string

func (l labels) items() []any {
	items := make([]any, len(l))
	for i, v := range l {
		if v != event.Null {
			items[i] = v
		}
	}
	return items
}

// MarshalYAML implements yaml.Marshaler.
func (l labels) MarshalYAML() (any, error) { return l.items(), nil }

// MarshalJSON implements json.Marshaler.
func (l labels) MarshalJSON() ([]byte, error) { return json.Marshal(l.items()) }

// startsAsNull reports whether the column is NULL in a row that is inserted without it. PostgreSQL keeps DEFAULT NULL for some types.
func (c *column) startsAsNull() bool {
	return !c.NotNull && (c.Default == "" || strings.HasPrefix(c.Default, "NULL::"))
}

// indexedWithNull returns the pending values if all partial indexes on the status select NULL, and else nil.
func (s *status) indexedWithNull() (pending []string) {
	for _, t := range s.terms {
		if t.excludes || !slices.Contains(t.values, event.Null) {
			return nil
		}
		pending = distinct(pending, s.initial, t.values)
	}
	return slices.DeleteFunc(pending, isGivenUp)
}

// readings returns what the pending values of a column can be, given those that its names, default and indexes show. at is the time of
// publication, or nil.
//
// Rows with NULL may be new, or older than the column. If they are new, a value such as "pending" may mean that a row was sent. So there
// are several readings. Without such rows, it does no harm to include NULL.
func (g *guess) readings(c, at *column, pending []string) [][]string {
	if c.NotNull || slices.Contains(pending, event.Null) {
		return [][]string{pending}
	}
	null, both := []string{event.Null}, distinct(pending, []string{event.Null})
	var nulls group
	for _, all := range g.tally("1", outboxsql.Column(c.Name)+" IS NULL", at) {
		nulls = all
	}
	switch {
	case nulls.timed < nulls.rows && c.startsAsNull():
		return [][]string{null, both, pending}
	case nulls.timed < nulls.rows:
		return [][]string{both, pending}
	case nulls.rows == 0 && c.startsAsNull():
		return [][]string{both}
	}
	return [][]string{pending}
}

func nullQuestion(c *column) string {
	return "Which values of " + c.Name + " mean that a row waits to be published? There are rows with NULL, which may be new ones."
}

// setValues sets a mark that has pending values, or asks whether NULL is one of them.
func (g *guess) setValues() {
	c := g.t.column(g.mark.Column)
	readings := g.readings(c, g.t.column(g.mark.At), g.mark.Pending)
	if len(readings) == 1 {
		g.mark.Pending = readings[0]
		g.setMark(g.mark)
		return
	}
	q, m := config.Question{Key: "published", Text: nullQuestion(c)}, g.mark
	for _, m.Pending = range readings {
		q.Answers = append(q.Answers, config.Answer{Value: m, Meaning: g.waitsIf(c, m.Pending), Deletes: g.Deletes})
	}
	g.ask(q)
}
