package changes

import (
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// Condition is an entry of tables[].only. Its column is among Shape.Columns only if it is published too, so no Change has its value
// otherwise.
type Condition struct {
	Column
	// Base is the column's type, or for a domain the underlying type.
	Base uint32
	// Values are the configured values. event.Null stands for NULL.
	Values []string
	// Lacking holds those of them that the column's enum did not have when the shape was read.
	Lacking []string

	compare *event.Binding
}

// NewCondition returns a condition that compares like outboxes[].only. The error is a *event.SchemaError.
func NewCondition(table string, c Column, base uint32, values []string) (Condition, error) {
	// A binding needs columns for the id, type, aggregate and payload of an event. One made-up column serves for all of them.
	other := c.Name + "'"
	t := &event.Table{
		Name: table, Changes: true, Only: map[string][]string{c.Name: values},
		Columns: event.Columns{ID: other, EventType: other, AggregateID: other, Payload: other},
	}
	compare, err := t.BindColumns([]event.Column{{Name: c.Name, TypeOID: base}, {Name: other, TypeOID: pgtype.TextOID}})
	return Condition{Column: c, Base: base, Values: values, compare: compare}, err
}

// Filtered returns the columns of s.Only.
func (s *Shape) Filtered() (columns []Column) {
	for _, c := range s.Only {
		columns = append(columns, c.Column)
	}
	return columns
}

// LackingValue says which value of the filter is not one of its enum, or returns "".
func (s *Shape) LackingValue() string {
	for _, c := range s.Only {
		if len(c.Lacking) > 0 {
			return fmt.Sprintf("tables[].only selects %q, which the enum of column %s does not have", c.Lacking[0], c.Name)
		}
	}
	return ""
}

// NeedsOldRow reports whether a change needs more of the old row than its key: for its place, or for the filter.
func (s *Shape) NeedsOldRow() bool {
	return s.Geometry >= 0 || slices.ContainsFunc(s.Only, func(c Condition) bool { return !s.isKey(c.Name) })
}

func (s *Shape) isKey(column string) bool {
	return slices.ContainsFunc(s.Key, func(i int) bool { return s.Columns[i].Name == column })
}

// side is where a row is with respect to a filter.
type side uint8

const (
	inside side = iota
	outside
	undecided
)

// filter is Shape.Only for the rows of one relation. Its slices are in the order of the conditions.
type filter struct {
	conditions []Condition
	// at has each column's index in the relation, or -1 if it is missing or has another type.
	at []int
	// identity tells whether the old value is sent if it has changed, even without REPLICA IDENTITY FULL.
	identity []bool
	now, old decoder.Tuple
}

// bindFilter returns nil if the shape has no filter. A column that the relation lacks is no error: its values are unknown.
func (s *Shape) bindFilter(rel *decoder.Relation) *filter {
	if len(s.Only) == 0 {
		return nil
	}
	f := &filter{conditions: s.Only, now: make(decoder.Tuple, len(s.Only)), old: make(decoder.Tuple, len(s.Only))}
	for _, want := range s.Only {
		at := slices.IndexFunc(rel.Columns, func(c decoder.Column) bool { return c.Name == want.Name && c.TypeOID == want.TypeOID })
		f.at = append(f.at, at)
		inIdentityIndex := at >= 0 && rel.Columns[at].Key && rel.ReplicaIdentity != 'f'
		f.identity = append(f.identity, s.isKey(want.Name) || inIdentityIndex)
	}
	return f
}

// sides returns where the row of a message was, and where it is. A row that does not exist is outside. A truncate concerns the inside.
// full means that the whole old row was sent, and complete that no value was left out for its size.
// It overwrites f.now and f.old, which then alias m.
func (f *filter) sides(m *decoder.Message, full, complete bool) (was, is side) {
	var now, old decoder.Tuple
	if m.Kind == decoder.KindInsert || m.Kind == decoder.KindUpdate {
		now = m.New
	}
	if m.OldKind != decoder.OldNone {
		old = m.Old
	}
	pick(f.now, f.at, now, true)
	pick(f.old, f.at, old, full)
	switch m.Kind {
	case decoder.KindInsert:
		return outside, f.side(f.now)
	case decoder.KindDelete:
		return f.side(f.old), outside
	case decoder.KindTruncate:
		return inside, inside
	}
	// This is an UPDATE. Without an old row, the replica identity has not changed. A new value that was not sent is an unchanged TOAST value,
	// unless it may have been left out for its size.
	for i := range f.at {
		if old == nil && f.identity[i] {
			f.old[i] = f.now[i]
		} else if unknown(f.now[i]) && complete {
			f.now[i] = f.old[i]
		}
	}
	return f.side(f.old), f.side(f.now)
}

// side returns outside if a known value fails its condition, even if others are unknown. Otherwise an unknown value makes it undecided.
func (f *filter) side(values decoder.Tuple) side {
	found := inside
	for i, v := range values {
		if unknown(v) {
			found = undecided
		} else if !f.conditions[i].compare.Selects(decoder.Tuple{v, {}}) {
			return outside
		}
	}
	return found
}
