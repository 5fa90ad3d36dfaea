package outboxsql_test

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// everySelection combines filters on two columns with each way to mark a row.
func everySelection() (all []outboxsql.Selection) {
	for _, only := range []map[string][]string{
		nil,
		{"type": {"a"}},
		{"type": {"b"}},
		{"type": {"a", "b"}},
		{"type": {"b", "a"}},
		{"type": {"a", event.Null}},
		{"tenant": {"a"}},
		{"tenant": {"a"}, "type": {"a"}},
		{"tenant": {"b"}, "type": {"a", "b"}},
	} {
		all = append(all, outboxsql.Selection{Only: only}, outboxsql.Selection{Only: only, Column: "sent", Pending: []string{"a"}})
		for _, pending := range [][]string{nil, {"a"}, {"a", event.Null}} {
			for _, done := range []string{"", "b", "c"} {
				all = append(all, outboxsql.Selection{Only: only, Column: "status", Pending: pending, Done: done})
			}
		}
	}
	return all
}

// selectedRows returns the numbers of the rows that s selects in a table with every combination of four values in four columns.
func selectedRows(s outboxsql.Selection) (rows []int) {
	values := []string{"a", "b", "c", event.Null}
	for n := range 256 {
		row := map[string]string{"type": values[n%4], "tenant": values[n/4%4], "status": values[n/16%4], "sent": values[n/64]}
		selected := true
		switch mark := row[s.Column]; {
		case len(s.Pending) > 0:
			selected = slices.Contains(s.Pending, mark)
		case s.Done != "":
			selected = mark != s.Done
		case s.Column != "":
			selected = mark == event.Null
		}
		for column, accepted := range s.Only {
			selected = selected && slices.Contains(accepted, row[column])
		}
		if selected {
			rows = append(rows, n)
		}
	}
	return rows
}

func TestASelectionIsWithinAnotherOnlyIfItsRowsAre(t *testing.T) {
	all := everySelection()
	var rows [][]int
	for _, s := range all {
		rows = append(rows, selectedRows(s))
	}
	for i, s := range all {
		for j, earlier := range all {
			want := !slices.ContainsFunc(rows[i], func(n int) bool { return !slices.Contains(rows[j], n) })
			// A needless no only keeps rows for longer. It is allowed where the two describe a pending row in different ways.
			mayRefuse := earlier.Column != "" && (len(s.Pending) == 0) != (len(earlier.Pending) == 0) || s.Done != earlier.Done
			if got := s.Within(earlier); got != want && (got || !mayRefuse) {
				t.Fatalf("%q is within %q: got %t", s, earlier, got)
			}
		}
	}
}
