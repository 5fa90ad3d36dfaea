package outboxsql

import (
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// Range describes the rows whose value in a column is above After, and at most UpTo. An empty bound is open.
type Range struct {
	Column string `json:"column,omitempty"`
	After  string `json:"after,omitempty"`
	UpTo   string `json:"up_to,omitempty"`
	// Pending limits the missing rows of a range to the pending ones, because no others were compared.
	Pending bool `json:"pending,omitempty"`
}

// Condition returns the condition for the rows of a range. If the table lacks its column, any row may be among them.
func (r Range) Condition(t *Table) string {
	if !t.Has(r.Column) {
		return "true"
	}
	var terms []string
	if r.After != "" {
		terms = append(terms, Column(r.Column)+" > "+Literal(r.After))
	}
	if r.UpTo != "" {
		terms = append(terms, Column(r.Column)+" <= "+Literal(r.UpTo))
	}
	return And(terms...)
}

// MissingRows describes the rows that continuous verification has not found in their stream. It is stored as JSON.
type MissingRows struct {
	IDs []string `json:"ids,omitempty"`
	// Ranges has the rows whose ids did not fit into IDs, among rows that are stored.
	Ranges []Range `json:"ranges,omitempty"`
	// SeenAt is a time of the server at which all of these rows were committed.
	SeenAt time.Time `json:"seen_at,omitzero"`
}

// mostRanges bounds MissingRows.Ranges. Beyond it, a single range has every row.
const mostRanges = 100

// IsZero reports whether no row is missing.
func (m MissingRows) IsZero() bool { return len(m.IDs) == 0 && len(m.Ranges) == 0 }

// IsListable reports whether a record may list an id.
func IsListable(id string) bool { return len(id) <= longestID && !stray.In([]byte(id)) }

// With returns m with some rows of a range. It adds the range itself if the list would have more than most ids. It does so too if an id is not
// listable. The result may describe more rows than are missing, and m is not changed.
func (m MissingRows) With(ids []string, within Range, seenAt time.Time, most int) MissingRows {
	m.SeenAt = seenAt
	unfit := func(id string) bool { return !IsListable(id) }
	if len(m.IDs)+len(ids) <= most && !slices.ContainsFunc(ids, unfit) {
		listed := func(id string) bool { return slices.Contains(m.IDs, id) }
		m.IDs = slices.Concat(m.IDs, slices.DeleteFunc(slices.Clone(ids), listed))
		return m
	}
	m.Ranges = slices.Clone(m.Ranges)
	continued := slices.IndexFunc(m.Ranges, func(r Range) bool {
		return r.Column == within.Column && r.Pending == within.Pending && r.UpTo == within.After
	})
	switch {
	case continued >= 0:
		m.Ranges[continued].UpTo = within.UpTo
	case len(m.Ranges) < mostRanges:
		m.Ranges = append(m.Ranges, within)
	default:
		m.Ranges = []Range{{}}
	}
	return m
}

// Without returns m without the ids and ranges of other. A range that has grown since stays.
func (m MissingRows) Without(other MissingRows) MissingRows {
	m.IDs = slices.DeleteFunc(slices.Clone(m.IDs), func(id string) bool { return slices.Contains(other.IDs, id) })
	m.Ranges = slices.DeleteFunc(slices.Clone(m.Ranges), func(r Range) bool { return slices.Contains(other.Ranges, r) })
	return m
}

// Conditions returns the condition for our rows among m, and the same in parts that can each use an index.
func (m MissingRows) Conditions(t *Table) (whole string, indexed []string) {
	var terms []string
	for _, r := range m.Ranges {
		among := t.Ours()
		if r.Pending {
			among = t.Unpublished()
		}
		terms = append(terms, And(among, r.Condition(t)))
	}
	indexed = slices.Clone(terms)
	if len(m.IDs) > 0 {
		terms = append(terms, And(t.Ours(), t.HasID(m.IDs)))
		indexed = append(indexed, And(t.Ours(), t.IDIn(m.IDs)))
	}
	return Or(terms...), indexed
}
