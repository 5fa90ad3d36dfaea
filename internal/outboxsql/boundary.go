package outboxsql

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"
)

// Boundary describes the rows of an outbox that a slot has not sent, and that nothing else accounts for. Every other pending row was sent by
// the slot, published by the first copy or a repair, or left out by a person. It is stored as JSON.
type Boundary struct {
	Of        Identity  `json:"of"`
	Selection Selection `json:"selection"`
	// Withheld holds the rows that were not pending when the outbox joined the source. A slot does not see the UPDATE that makes one pending.
	Withheld RowSet `json:"withheld,omitzero"`
	// Joined holds the rows that were pending when the outbox was added to a running source.
	Joined RowSet `json:"joined,omitzero"`
	// Unknown holds rows that no record covers, as after an upgrade. Most of them are published.
	Unknown RowSet `json:"unknown,omitzero"`
	// Parts holds the attached partitions that were examined, by OID.
	Parts map[uint32]Attached `json:"parts,omitempty"`
}

// Identity distinguishes a table from one that has replaced it, and from its copy in a database that was restored from a dump.
type Identity struct {
	Database uint32 `json:"database"`
	Table    uint32 `json:"table"`
	ID       string `json:"id"` // the id's column
}

// Selection holds the settings that decide which rows are to be published.
type Selection struct {
	Only    map[string][]string `json:"only,omitempty"`
	Column  string              `json:"column,omitempty"`
	Pending []string            `json:"pending,omitempty"`
	Done    string              `json:"done,omitempty"`
}

// Within reports whether an earlier selection has every row of s.
func (s Selection) Within(earlier Selection) bool {
	subset := func(some, all []string) bool {
		return len(some) > 0 && !slices.ContainsFunc(some, func(value string) bool { return !slices.Contains(all, value) })
	}
	for column, values := range earlier.Only {
		if !subset(s.Only[column], values) {
			return false
		}
	}
	switch {
	case earlier.Column == "":
		return true
	case earlier.Column != s.Column:
		return false
	case len(earlier.Pending) > 0:
		return subset(s.Pending, earlier.Pending)
	}
	return s.Done == earlier.Done && (s.Done != "" || len(s.Pending) == 0)
}

// NewBoundary returns the boundary of a table whose rows are all accounted for.
func (t *Table) NewBoundary(ctx context.Context, q Querier) (Boundary, error) {
	b := Boundary{Of: Identity{ID: t.IDName()}, Selection: Selection{t.Only, t.Published.Column, t.Published.Pending, t.Published.Done}}
	const query = "SELECT d.oid, (" + oidOfName + ") FROM pg_database d WHERE datname = current_database()"
	if err := q.QueryRow(ctx, query, t.Name).Scan(&b.Of.Database, &b.Of.Table); err != nil {
		return b, fmt.Errorf("identify table %s: %w", t.Name, err)
	}
	return b, nil
}

// oidOfName selects the OID of the table $1. A cast to regclass would need a privilege on its schema.
const oidOfName = "SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = split_part($1, '.', 1) AND c.relname = substr($1, strpos($1, '.') + 1)"

// Applicable returns a stored boundary if it describes this table with these settings. Otherwise nothing is known about any row.
func (t *Table) Applicable(ctx context.Context, q Querier, stored Boundary) (Boundary, error) {
	b, err := t.NewBoundary(ctx, q)
	if err == nil && stored.Of == b.Of && b.Selection.Within(stored.Selection) {
		return stored, nil
	}
	b.Unknown.All = true
	return b, err
}

// Withholds reports whether the settings leave out any row.
func (t *Table) Withholds() bool { return t.Unpublished() != "true" }

// NotPending returns the condition for rows that are not to be published. It is never NULL.
func (t *Table) NotPending() string { return "(" + t.Unpublished() + ") IS NOT TRUE" }

// Requeued returns the condition for withheld rows that are pending now.
func (t *Table) Requeued(b Boundary) string {
	return t.pendingIf(Or(t.listed(b.Withheld.IDs), t.changed(b.Withheld)))
}

// RequeuedByIndex returns Requeued as separate conditions, so that each can use an index.
func (t *Table) RequeuedByIndex(b Boundary) (conditions []string) {
	if ids := b.Withheld.IDs; len(ids) > 0 {
		conditions = append(conditions, t.pendingIf(t.ID()+" IN ("+List(ids, Literal)+")"))
	}
	return append(conditions, t.pendingIf(t.changed(b.Withheld)))
}

// changed returns the condition for the rows up to a set's bound that were written since it was read.
func (t *Table) changed(s RowSet) string {
	if t.bounded(s) == "false" {
		return "false"
	}
	return fmt.Sprint(t.bounded(s), " AND ", RowXID, " >= ", s.XID)
}

// PendingIn returns the condition for the pending rows of a set.
func (t *Table) PendingIn(s RowSet) string { return t.pendingIf(t.In(s)) }

func (t *Table) pendingIf(condition string) string {
	if condition == "false" {
		return condition
	}
	return And(t.Unpublished(), condition)
}

// Unsent returns the condition for rows that are to be published although the slot has not sent them, or may not have.
func (t *Table) Unsent(b Boundary) string {
	terms := []string{t.Requeued(b), t.PendingIn(b.Joined)}
	for oid, part := range b.Parts {
		if part.Unsent {
			terms = append(terms, And(fmt.Sprint("t.tableoid = ", oid), t.Unfinished()))
		}
	}
	return Or(terms...)
}

// Unfinished returns the condition for our rows that are not known to be done.
func (t *Table) Unfinished() string { return And(t.Ours(), "("+t.KnownDone()+") IS NOT TRUE") }

// Undecided returns the condition for rows from before the boundary whose status is neither pending nor known to mean done.
func (t *Table) Undecided(b Boundary) string {
	return And(t.Neither(), Or(t.In(b.Withheld), t.In(b.Joined), t.In(b.Unknown)))
}

// Settlement says which rows of a boundary are accounted for, because they are stored or dismissed.
type Settlement struct {
	Examined Boundary
	Unsent   bool // those of Table.Unsent
	Unknown  bool

	withheld RowSet // the rows from before the boundary that were not pending when they were examined
	horizon  uint64 // every transaction below this id had ended then
}

// Prepare reads what Apply needs. tx is the transaction in which the rows are examined.
func (s *Settlement) Prepare(ctx context.Context, tx pgx.Tx, t *Table, most int) error {
	b := s.Examined
	old := []string{t.In(b.Withheld), t.In(b.Joined), t.In(b.Unknown)}
	for oid, part := range b.Parts {
		if part.Unsent {
			old = append(old, fmt.Sprint("t.tableoid = ", oid))
		}
	}
	now, err := OldRows(ctx, tx)
	if s.horizon = now.XID; err == nil && t.Withholds() && Or(old...) != "false" {
		s.withheld, err = t.ReadRowSet(ctx, tx, And(t.NotPending(), Or(old...)), most)
	}
	return err
}

// Apply returns b without the rows that are accounted for. What was recorded after they were examined stays.
func (s Settlement) Apply(b Boundary) Boundary {
	was := s.Examined
	if was.Unknown.All && b.Of != was.Of { // there was no boundary
		b = was
	}
	if b.Of != was.Of || !reflect.DeepEqual(b.Withheld, was.Withheld) || !reflect.DeepEqual(b.Joined, was.Joined) || !s.Unsent {
		return b
	}
	if b.Withheld = s.withheld; s.horizon >= b.Joined.XID { // otherwise more of its rows may yet be committed
		b.Joined = RowSet{}
	}
	if s.Unknown && reflect.DeepEqual(b.Unknown, was.Unknown) {
		b.Unknown = RowSet{}
	}
	parts := map[uint32]Attached{}
	for oid, part := range b.Parts {
		if part == was.Parts[oid] && part.StaleUntil == 0 {
			part.Unsent, part.PassedOver = false, false
		}
		parts[oid] = part
	}
	b.Parts = parts
	return b
}
