package outboxsql

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// Boundary describes the rows of an outbox that a slot has not sent, and that nothing else accounts for. Every other pending row was sent by
// the slot, published by the first copy or a repair, or left out by a person. It is stored as JSON.
type Boundary struct {
	Of        Identity  `json:"of"`
	Selection Selection `json:"selection"`
	// Withheld holds the rows that were not pending when the outbox joined the source. A slot does not see the UPDATE that makes one pending.
	Withheld RowSet `json:"withheld,omitzero"`
	// AddedOutbox holds the rows that were pending when the outbox was added to a running source.
	AddedOutbox RowSet `json:"joined,omitzero"`
	// Unproven holds rows that no record covers, as after an upgrade. Most of them are published.
	Unproven RowSet `json:"unknown,omitzero"`
	// Parts holds the attached partitions that were examined, by OID.
	Parts   map[uint32]Attached `json:"parts,omitempty"`
	Skipped Skipped             `json:"skipped,omitzero"`
	// BeforeStart holds the rows that Skipped counts, and its Until is always set. It stays when they are dismissed.
	BeforeStart RowSet `json:"before_start,omitzero"`
	// Left is how far the slot had come when the outbox was taken out of the configuration.
	Left Moment `json:"left,omitzero"`

	// Missing is stored in a record of its own.
	Missing MissingRows `json:"-"`
	// RewrittenBefore is set by Applicable if the table was rewritten since Withheld was read. A lower xmin then shows no UPDATE.
	RewrittenBefore uint64 `json:"-"`
}

// Skipped counts the pending rows that a first start has left out. That start may have followed the loss of both the slot and NATS.
type Skipped struct {
	Rows int       `json:"rows"`
	More bool      `json:"more,omitempty"`
	At   time.Time `json:"at"`
}

// Identity distinguishes a table from one that has replaced it, and from its copy in a database that was restored from a dump.
type Identity struct {
	Database uint32 `json:"database"`
	Table    uint32 `json:"table"`
	// ID is the name of the id's column.
	ID string `json:"id"`
}

// Selection holds the settings that decide which rows are to be published.
type Selection struct {
	Only    map[string][]string `json:"only,omitempty"`
	Column  string              `json:"column,omitempty"`
	Pending []string            `json:"pending,omitempty"`
	Done    string              `json:"done,omitempty"`
}

// Selection returns the table's present selection.
func (t *Table) Selection() Selection {
	return Selection{t.Only, t.Published.Column, t.Published.Pending, t.Published.Done}
}

// Within reports whether an earlier selection has every row of s. It compares only the settings. false is the safe answer: the stored boundary
// then does not apply, and all rows count as unproven.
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
func NewBoundary(ctx context.Context, q Querier, t *Table) (Boundary, error) {
	b := Boundary{Of: Identity{ID: t.IDName()}, Selection: t.Selection()}
	const query = "SELECT d.oid, (" + oidOfName + ") FROM pg_database d WHERE datname = current_database()"
	if err := q.QueryRow(ctx, query, t.Name).Scan(&b.Of.Database, &b.Of.Table); err != nil {
		return b, fmt.Errorf("identify table %s: %w", t.Name, err)
	}
	return b, nil
}

// BoundaryAsOpened is NewBoundary without a query, for the table that had the name when t was opened.
func (t *Table) BoundaryAsOpened() (Boundary, error) {
	form, err := t.KeyForm()
	return Boundary{Of: Identity{Database: form.Database, Table: form.Relation, ID: t.IDName()}, Selection: t.Selection()}, err
}

// oidOfName selects the OID of the table $1. A cast to regclass would need a privilege on its schema.
const oidOfName = "SELECT (" + pgcatalog.OIDOfNamed + ") FROM (SELECT $1::text AS name) AS named"

// Applies reports whether b, a stored boundary, describes the table and the settings of now, a result of NewBoundary.
func (b Boundary) Applies(t *Table, now Boundary) bool {
	hasBounds := b.Withheld.HasBoundIn(t) && b.AddedOutbox.HasBoundIn(t) && b.Unproven.HasBoundIn(t)
	return b.Of == now.Of && now.Selection.Within(b.Selection) && hasBounds
}

// HasBoundIn reports whether the table still has the column that bounds a set, if one does.
func (s RowSet) HasBoundIn(t *Table) bool { return s.Column == "" || t.Has(s.Column) }

// Applicable returns b, a stored boundary, if it describes this table with these settings. Otherwise nothing is known about any row.
func (b Boundary) Applicable(ctx context.Context, q Querier, t *Table) (Boundary, error) {
	now, err := NewBoundary(ctx, q, t)
	if err != nil {
		return unknownLike(now, b), err
	}
	return b.applicableAs(ctx, q, t, now)
}

// ApplicableTo is Applicable for a caller that has surveyed the table.
func (b Boundary) ApplicableTo(ctx context.Context, q Querier, t *Table, s Surveyed) (Boundary, error) {
	return b.applicableAs(ctx, q, t, Boundary{Of: Identity{s.Database, s.Table, t.IDName()}, Selection: t.Selection()})
}

// applicableAs is Applicable with the result of NewBoundary.
func (b Boundary) applicableAs(ctx context.Context, q Querier, t *Table, now Boundary) (Boundary, error) {
	if b.Applies(t, now) {
		return withRewrite(ctx, q, t.Name, b)
	}
	return unknownLike(now, b), nil
}

// unknownLike returns a new boundary by which every row is unproven, with the missing rows of the stored one.
func unknownLike(b, stored Boundary) Boundary {
	b.Unproven.All = true
	b.Missing = stored.Missing
	return b
}

// Withholds reports whether the settings leave out any row.
func (t *Table) Withholds() bool { return t.Unpublished() != "true" }

// NotPending returns the condition for rows that are not to be published. It is never NULL.
func (t *Table) NotPending() string { return "(" + t.Unpublished() + ") IS NOT TRUE" }

// Requeued returns the condition for withheld rows that are pending now, and the same in parts that can each use an index.
func (b Boundary) Requeued(t *Table) (whole string, indexed []string) {
	changed := b.Withheld.changedSince(t, max(b.Withheld.XID, b.RewrittenBefore))
	if ids := b.Withheld.IDs; len(ids) > 0 {
		indexed = append(indexed, t.pendingIf(t.IDIn(ids)))
	}
	return t.pendingIf(Or(t.listed(b.Withheld.IDs), changed)), append(indexed, t.pendingIf(changed))
}

// changedSince returns the condition for the rows up to a set's bound that a transaction, or a later one, has written.
func (s RowSet) changedSince(t *Table, xid uint64) string {
	if s.bounded(t) == "false" {
		return "false"
	}
	return fmt.Sprint(s.bounded(t), " AND ", RowXID, " >= ", xid)
}

// UnprovenRows returns the condition for pending rows that no record covers, or whose requeue a rewrite may hide. Polling has none.
//
// No record covers the rows from before one of these events:
//
//   - a restore, or a failover without the slot;
//   - the loss of tidegate's buckets;
//   - a new name for the column of the id, the mark or the order;
//   - a change that makes only or pending select more rows.
//
// A rewrite, as by ALTER TABLE … TYPE or pg_repack, concerns only the rows from before the first start.
func (b Boundary) UnprovenRows(t *Table) string {
	rewritten := "false"
	if b.RewrittenBefore > 0 {
		rewritten = fmt.Sprint(b.Withheld.changedSince(t, b.Withheld.XID), " AND ", RowXID, " < ", b.RewrittenBefore)
	}
	return t.pendingIf(Or(b.Unproven.Condition(t), rewritten))
}

// SkippedRows returns the condition for the rows that the first start has skipped. Unlike RowSet.Condition, it rather misses a row of the set than
// includes a later one.
func (b Boundary) SkippedRows(t *Table) string {
	rows := b.BeforeStart
	started := rows.Until

	// A time is no bound, because a later row may be backdated.
	rows.Until = time.Time{}
	if t.GrowthOf(rows.Column).Filler != BySequence {
		rows.Column = ""
	}
	if t.CreatedName() == "" {
		return rows.Condition(t)
	}

	// Ids and transaction ids can be used again, as after a restore.
	if t.Times().CreatedWithoutZone() {
		started = started.Add(24 * time.Hour)
	}
	return And(rows.Condition(t), "("+t.Times().Created(">", started)+") IS NOT TRUE")
}

// Pending returns the condition for the pending rows of a set.
func (s RowSet) Pending(t *Table) string { return t.pendingIf(s.Condition(t)) }

func (t *Table) pendingIf(condition string) string {
	if condition == "false" {
		return condition
	}
	return And(t.Unpublished(), condition)
}

// Unfinished returns the condition for our rows that are not known to be done.
func (t *Table) Unfinished() string { return And(t.Ours(), "("+t.KnownDone()+") IS NOT TRUE") }

// Undecided returns the condition for rows from before the boundary whose status is neither pending nor known to mean done.
func (b Boundary) Undecided(t *Table) string {
	return And(t.Neither(), Or(b.Withheld.Condition(t), b.AddedOutbox.Condition(t), b.Unproven.Condition(t)))
}
