package units

import (
	"fmt"
	"strings"
)

const (
	// leastGrouped is the size of the smallest group. Two lines are easier to read than one about two tables.
	leastGrouped = 3
	// firstNamed is how many tables a shortened list names.
	firstNamed = 3
)

// Group divides items into those that can share a line, because they have the same key. It keeps their order: a group stands where its first
// item stood. An item whose key fewer than three have is a group of its own.
func Group[T any, K comparable](items []T, key func(T) K) (groups [][]T) {
	alike := map[K][]T{}
	for _, item := range items {
		alike[key(item)] = append(alike[key(item)], item)
	}

	for _, item := range items {
		group, unsaid := alike[key(item)]
		if len(group) >= leastGrouped {
			groups = append(groups, group)
			delete(alike, key(item))
		} else if unsaid {
			groups = append(groups, []T{item})
		}
	}
	return groups
}

// List returns "a, b and c".
func List(items []string) string {
	last := len(items) - 1
	if last < 1 {
		return strings.Join(items, "")
	}
	return strings.Join(items[:last], ", ") + " and " + items[last]
}

// Tables names the tables that share a line. Its zero value shortens long lists.
type Tables struct {
	// InFull makes it name every table.
	InFull bool
	// Shortened reports whether a list has left names out.
	Shortened bool
}

// Shortens reports whether a list of n tables leaves names out. It never leaves out a single one.
func (t *Tables) Shortens(n int) bool { return !t.InFull && n > firstNamed+1 }

// Name returns "a, b and c", or "a, b, c and 9 more tables".
func (t *Tables) Name(tables []string) string {
	if !t.Shortens(len(tables)) {
		return List(tables)
	}
	t.Shortened = true
	return fmt.Sprintf("%s and %d more tables", strings.Join(tables[:firstNamed], ", "), len(tables)-firstNamed)
}

// NameTables is Name for items that each belong to a table.
func NameTables[T any](t *Tables, items []T, table func(T) string) string {
	names := make([]string, len(items))
	for i, item := range items {
		names[i] = table(item)
	}
	return t.Name(names)
}
