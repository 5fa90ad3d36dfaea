package outboxsql

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// Settlement says which rows of a boundary are accounted for, because they are stored or dismissed.
type Settlement struct {
	Examined Boundary
	// Unsent accounts for the rows that the slot has not sent. Without it, nothing is settled.
	Unsent bool
	// Unproven accounts for the rows of Boundary.UnprovenRows.
	Unproven bool
	// Skipped accounts for the rows that a first start has left out.
	Skipped bool

	// stillUnproven holds the rows that stay unproven, unless Unproven is set.
	stillUnproven RowSet
	// withheld holds the rows from before the boundary that were not pending when they were examined.
	withheld RowSet
	// horizon is a transaction id below which every transaction had ended then.
	horizon uint64
	// began is when the transaction of the examination began.
	began time.Time
}

// Prepare reads what Apply needs. tx is the transaction in which the rows are examined. most is how many ids a RowSet may list.
func (s *Settlement) Prepare(ctx context.Context, tx pgx.Tx, t *Table, most int) error {
	b := s.Examined
	old := []string{b.Withheld.Condition(t), b.AddedOutbox.Condition(t), b.Unproven.Condition(t)}
	for oid, part := range b.Parts {
		if part.Unsent {
			old = append(old, fmt.Sprint("t.tableoid = ", oid))
		}
	}
	if err := tx.QueryRow(ctx, "SELECT now()").Scan(&s.began); err != nil {
		return err
	}
	now, err := OldRows(ctx, tx)
	s.horizon = now.XID
	if err == nil && t.Withholds() && Or(old...) != "false" {
		s.withheld, err = ReadRowSet(ctx, tx, t, And(t.NotPending(), Or(old...)), most)
	}
	s.stillUnproven = b.Unproven
	if err == nil && b.RewrittenBefore > 0 { // the new withheld rows no longer show them
		err = s.Narrow(ctx, tx, t, b.UnprovenRows(t), most)
	}
	if err != nil {
		return err
	}
	return RequireCurrent(ctx, tx, t.Name)
}

// Narrow lets only the rows that meet a condition stay unproven, because the others were found in the stream. It is called after Prepare.
func (s *Settlement) Narrow(ctx context.Context, tx pgx.Tx, t *Table, lacking string, most int) (err error) {
	if s.Examined.Unproven.All {
		return nil
	}
	if s.stillUnproven, err = ReadNarrowSet(ctx, tx, t, lacking, most); err != nil {
		return err
	}
	return RequireCurrent(ctx, tx, t.Name)
}

// WithRequeued returns b with the ids of rows that were seen to be requeued, so that no later rewrite hides them. It adds none if the list would
// have more than most ids, or if Withheld lists all its rows anyway.
func (b Boundary) WithRequeued(ids []string, most int) Boundary {
	ids = slices.DeleteFunc(slices.Concat(b.Withheld.IDs, ids), func(id string) bool { return len(id) > longestID })
	slices.Sort(ids)
	if all := slices.Compact(ids); b.Withheld.XID != 0 && len(all) <= most {
		b.Withheld.IDs = all
	}
	return b
}

// Apply returns b without the rows that are accounted for. What was recorded after they were examined stays. b is the boundary as it is stored
// now. If its table, its withheld rows or AddedOutbox differ from those of s.Examined, nothing is settled. That is the safe result, because the
// rows stay reported.
func (s Settlement) Apply(b Boundary) Boundary {
	was := s.Examined
	if was.Unproven.All && b.Of != was.Of { // there was no boundary
		b = was
	}
	if was.Withheld.XID != 0 { // WithRequeued adds only rows within the bound
		was.Withheld.IDs = b.Withheld.IDs
	}
	unchanged := b.Of == was.Of && reflect.DeepEqual(b.Withheld, was.Withheld) && reflect.DeepEqual(b.AddedOutbox, was.AddedOutbox)
	if !unchanged || !s.Unsent {
		return b
	}

	switch sameUnproven := reflect.DeepEqual(b.Unproven, was.Unproven); {
	case sameUnproven && s.Unproven:
		b.Unproven = RowSet{}
	case sameUnproven:
		b.Unproven = s.stillUnproven
	case was.RewrittenBefore > 0:
		return b
	}

	if s.Skipped {
		b.Skipped = Skipped{}
	}
	b.Withheld = s.withheld
	if s.horizon >= b.AddedOutbox.XID { // otherwise more of its rows may yet be committed
		b.AddedOutbox = RowSet{}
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

// NoLongerMissing returns the missing rows that are accounted for. An examination that began before they were seen may not have seen them.
func (s Settlement) NoLongerMissing() MissingRows {
	if !s.Unsent || s.began.Before(s.Examined.Missing.SeenAt) {
		return MissingRows{}
	}
	return s.Examined.Missing
}
