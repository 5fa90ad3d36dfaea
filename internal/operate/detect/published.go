package detect

import (
	"encoding/json"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// mark is the value of the key published. Column is "" if the table has none. Pending is nil for a time or a boolean that marks by being set,
// and for an open status whose pending values are unknown.
type mark struct {
	Column  string `json:"column,omitempty" yaml:"column,omitempty"`
	Pending labels `json:"pending,omitempty" yaml:"pending,omitempty"`
	Done    string `json:"done,omitempty" yaml:"done,omitempty"`
	At      string `json:"at,omitempty" yaml:"at,omitempty"`

	others []string // values that are neither pending nor done
	open   *status  // the status to ask the user about; nil if there is no such question
}

// lacksDone reports whether the mark has pending values, and none for published rows.
func (m mark) lacksDone() bool { return m.Pending != nil && m.Done == "" }

// has reports whether polling writes a column.
func (m mark) has(c *column) bool { return c.Name == m.Column || c.Name == m.At }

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

// setMark sets the keys under published, and notes what they leave out or assume.
// g.mark must have a column. An epoch in another unit than milliseconds also sets NotPolled.
func (g *guess) setMark() {
	m := g.mark
	g.putMark(m)

	c := g.t.column(m.Column)
	if m.Pending == nil && c.isInteger() {
		checkUnit(&g.Find, g.sample, g.created, c)
	}

	leftOut := "Polling and the first start leave out rows whose " + m.Column + " is "
	others := without(m.others, among(m.others, doneLabels)...)
	knowsEnd := m.Done != "" || g.Deletes // otherwise one of the others may mean published
	if len(others) > 0 && knowsEnd {
		g.note(leftOut + list(visible(others)) + ". To publish them, add the value to published.pending.")
	}
	if m.Pending != nil && c.startsAsNull() && !slices.Contains(m.Pending, event.Null) {
		g.note(leftOut + "NULL. To publish them, add null to the list published.pending.")
	}

	if s := g.status; s != nil && s.Name == m.Column && s.isBareNumber() {
		g.note(m.Column + " has no default. " + list(without(m.Pending, event.Null)) +
			" was taken for pending, because it is the first state or its rows were not sent.")
	}
}

// putMark sets the keys under published. A mark that lacks a value for done selects rows that polling deletes.
func (f *Find) putMark(m mark) {
	f.Marks = m.Column != "" && !m.lacksDone()
	for key, value := range map[string]string{"column": m.Column, "done": m.Done, "at": m.At} {
		if value != "" {
			f.Keys["published."+key] = value
		}
	}
	if m.Pending != nil {
		f.Keys["published.pending"] = m.Pending
	}
}

// checkUnit is for a mark that is an epoch. It rules out polling if the table counts time in another unit than polling writes.
func checkUnit(f *Find, sample sampler, created, c *column) {
	times := sample(c, labelRows)
	if len(times) == 0 && created != nil && created.isInteger() {
		times = sample(created, documentRows)
	}
	if !most(times, inMillis) {
		f.NotPolled = "polling would write epoch milliseconds to " + c.Name + ", but the table uses another unit"
	}
}

// pendingSQL returns the condition for the rows that the mark shows as pending. Without a mark, that is every row.
func pendingSQL(r *relation, m mark) string {
	c := r.column(m.Column)
	switch {
	case c == nil:
		return "true"
	case m.Pending != nil:
		return isOneOf(c, m.Pending)
	case c.isBool():
		return outboxsql.Column(c.Name) + " IS NOT TRUE"
	}
	return isOneOf(c, []string{event.Null})
}

// doneSQL returns the condition for the rows that are not pending.
func doneSQL(r *relation, m mark) string { return "(" + pendingSQL(r, m) + ") IS NOT TRUE" }

// countPending returns the number of sampled rows that are pending and meet the conditions.
func countPending(r *relation, counts tally, m mark, conditions ...string) int {
	return counts.count(outboxsql.And(append([]string{pendingSQL(r, m)}, conditions...)...))
}
