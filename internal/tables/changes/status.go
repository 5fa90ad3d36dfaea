package changes

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// The states of a table, as operators see them.
const (
	Streaming  = "streaming"
	Copying    = "copying"    // changes are published too
	Postponed  = "postponed"  // changes are published, and the copy waits
	Incomplete = "incomplete" // changes are published, and the last copy has left rows out
	Adding     = "adding"     // not published yet
	Suspended  = "suspended"  // not published
)

// Status is the report on one table. It holds no keys or other values of rows.
type Status struct {
	Table string `json:"table"`
	State string `json:"state"`
	// Problem is set unless the table is Streaming or Copying.
	Problem string `json:"problem,omitempty"`
	// Copy is the copy that is due or under way.
	Copy     *Progress `json:"copy,omitempty"`
	LastCopy *Progress `json:"last_copy,omitempty"`
}

// Progress is the report on a copy.
type Progress struct {
	// Why is the reason for the copy. After a gap in the table's changes, it is the cause of that gap.
	Why      string `json:"why"`
	Rows     int64  `json:"rows"`
	Estimate int64  `json:"estimate,omitempty"`
}

// Statuses returns the report on each table, in the order of their names.
func (l *Ledger) Statuses() (all []Status) {
	for _, name := range slices.Sorted(maps.Keys(l.Tables)) {
		all = append(all, l.Status(name))
	}
	return all
}

// Status returns the report on a table, also if the ledger does not have it.
// If several states apply, the first case wins. So a new copy hides that the last one was incomplete.
func (l *Ledger) Status(table string) Status {
	s, known := l.Tables[table]
	out := Status{Table: table, State: Streaming, Copy: s.Copy.Run.progress(), LastCopy: s.Copy.Last.progress()}
	if s.Wanted != "" {
		out.Copy = &Progress{Why: s.Wanted}
	}
	lacking := cmp.Or(s.Copy.Last.Incomplete, s.Copy.Lacking)
	waits := cmp.Or(s.Copy.Run.Problem, s.Copy.KeyRun.Problem)
	switch {
	case !known:
		out.State, out.Problem = Adding, pinned.TableAddedWhen+"a bridge starts with this configuration"
	case strings.HasPrefix(s.Problem, pinned.TableAddedWhen):
		out.State, out.Problem = Adding, s.Problem
	case s.Problem != "":
		out.State, out.Problem = Suspended, s.Problem
	case waits != "":
		out.State, out.Problem = Postponed, waits
	case out.Copy != nil:
		out.State = Copying
	case lacking != "":
		out.State, out.Problem = Incomplete, lacking+"; run tidegate snapshot "+table
	}
	return out
}

func (r *Run) progress() *Progress {
	if r.ID == "" {
		return nil
	}
	return &Progress{r.Why, r.Rows, r.Estimate}
}

// Copied describes the present or the last copy, "" if there was none.
func (s *Status) Copied() string {
	switch p := s.Copy; {
	case p != nil && p.Estimate > p.Rows:
		return fmt.Sprintf("the snapshot has read %d of about %s (%s)", p.Rows, units.Rows(p.Estimate), p.Why)
	case p != nil:
		return fmt.Sprintf("the snapshot has read %s (%s)", units.Rows(p.Rows), p.Why)
	case s.LastCopy != nil:
		return fmt.Sprintf("the last snapshot read %s (%s)", units.Rows(s.LastCopy.Rows), s.LastCopy.Why)
	}
	return ""
}
