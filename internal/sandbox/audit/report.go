package audit

import (
	"fmt"
	"maps"
	"strings"
)

// examples is the maximum number of examples for each kind of fault.
const examples = 5

// Report is the result of a comparison.
type Report struct {
	Committed int // rows
	Stored    int // messages

	Missing    int // rows without a message
	Extra      int // messages without a committed row
	Duplicate  int // further messages of a row that is stored already
	OutOfOrder int // rows first stored after a later row of their aggregate, and not marked late
	Misplaced  int // messages that name another aggregate than their row's
	Late       int // messages marked late: no fault
	Left       int // messages to the previous place of a row's feature, stored before the row's own: no fault
	Foreign    int // messages of others, if others publish to the stream too: no fault

	// Examples describes some faults of each kind.
	Examples []string

	named map[string]int
}

// Clean reports whether every committed row is stored once and in its place, and nothing else is stored.
func (r *Report) Clean() bool {
	return r.Missing == 0 && r.Extra == 0 && r.Duplicate == 0 && r.OutOfOrder == 0 && r.Misplaced == 0
}

// String returns the counts in one line, followed by the examples, one per line.
func (r *Report) String() string {
	line := fmt.Sprintf("committed %d, stored %d, missing %d, extra %d, duplicates %d, out of order %d, misplaced %d, late %d",
		r.Committed, r.Stored, r.Missing, r.Extra, r.Duplicate, r.OutOfOrder, r.Misplaced, r.Late)
	if r.Left > 0 {
		line += fmt.Sprintf(", left %d", r.Left)
	}
	if r.Foreign > 0 {
		line += fmt.Sprintf(", foreign %d", r.Foreign)
	}
	return strings.Join(append([]string{line}, r.Examples...), "\n")
}

// example adds an example, unless there are enough of its kind.
func (r *Report) example(kind, format string, args ...any) {
	if r.named[kind] == examples {
		return
	}
	named := maps.Clone(r.named) // copies of the Report must not share the map
	if named == nil {
		named = map[string]int{}
	}
	named[kind]++
	r.named = named
	r.Examples = append(r.Examples, kind+": "+fmt.Sprintf(format, args...))
}
