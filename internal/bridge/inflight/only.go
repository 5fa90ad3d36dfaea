package inflight

import (
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
)

// Filter returns a binding whose Selects applies outboxes[].only to rows that may lack some of its columns. A missing column
// excludes no row, so a row that may be an event is never dropped.
func Filter(t *event.Table, columns []event.Column) *event.Binding {
	known := *t
	known.Only = maps.Clone(t.Only)
	maps.DeleteFunc(known.Only, func(name string, _ []string) bool {
		return !slices.ContainsFunc(columns, func(c event.Column) bool { return c.Name == name })
	})
	b, _ := known.BindColumns(columns) // other columns may be missing too
	return b
}
