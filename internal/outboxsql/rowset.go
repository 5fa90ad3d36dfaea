package outboxsql

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// RowSet describes rows of a table so that they are recognized later, also after an update. It lists a few rows by id. It describes many
// by a bound, which may include other rows too. It is stored as JSON.
type RowSet struct {
	IDs []string `json:"ids,omitempty"`
	// XID is set if IDs is incomplete. Rows with a lower xmin have not changed since the set was read.
	XID uint64 `json:"xid,omitempty"`
	// Files changes when the table is rewritten, which may change every xmin.
	Files string `json:"files,omitempty"`
	// The bound is the highest value UpTo of Column. If the rows could not be read, it is the time Until, and applies to created_at.
	Column string    `json:"column,omitempty"`
	UpTo   string    `json:"up_to,omitempty"`
	Until  time.Time `json:"until,omitzero"`
	// After, unless it is zero, leaves out the rows that were committed by then.
	After Moment `json:"after,omitzero"`
	// All means every row, also future ones. It is never stored.
	All bool `json:"-"`
}

// Moment is a point in the progress of a slot. It is stored as JSON.
type Moment struct {
	// XID is a transaction id below which every transaction had ended, or 0.
	XID uint64 `json:"xid,omitempty"`
	// At is the time of the last commit.
	At time.Time `json:"at"`
}

// after returns the condition for the rows that may have been committed after a moment.
func (t Times) after(m Moment) string {
	written := fmt.Sprint(RowXID, " >= ", m.XID)
	if t.created == "" {
		return written
	}
	created := "(" + t.Created(">", m.At) + ") IS NOT FALSE"
	if m.XID == 0 {
		return created
	}
	// An update or a rewrite makes an old row look new, so a transaction is taken to last a day at most.
	return Or(created, And(written, t.Created(">", m.At.Add(-24*time.Hour))))
}

// IsZero reports whether the set is empty.
func (s RowSet) IsZero() bool { return len(s.IDs) == 0 && s.XID == 0 && !s.All }

// RowXID is the id of the transaction that has last written the row t. xmin has 32 bits. It is extended to the latest id with these bits
// that the statement can see, so a very old row may seem recent, but never the reverse.
const RowXID = "(" + NextXID + " - ((" + NextXID + " - t.xmin::text::bigint) & 4294967295))"

// NextXID is the lowest transaction id above all that the statement can see. In the snapshot that a new slot exports, xmin can be above xmax.
const NextXID = "(SELECT greatest(pg_snapshot_xmin(seen), pg_snapshot_xmax(seen))::text::bigint FROM pg_current_snapshot() AS seen)"

// Condition returns the condition for the rows of a set. It may be NULL.
func (s RowSet) Condition(t *Table) string {
	switch {
	case s.All:
		return "true"
	case !s.After.At.IsZero():
		whole := s
		whole.After = Moment{}
		return "(" + And(whole.Condition(t), t.Times().after(s.After)) + ")"
	case s.XID == 0:
		return t.listed(s.IDs)
	}
	return Or(t.listed(s.IDs), s.bounded(t), fmt.Sprint(RowXID, " < ", s.XID))
}

// listed returns the condition for rows with one of some ids. The server hashes the result of a subquery; before PostgreSQL 14, it would
// search a plain list from its start for each row.
func (t *Table) listed(ids []string) string {
	if len(ids) == 0 {
		return "false"
	}
	return t.ID() + "::text IN (SELECT unnest(ARRAY[" + List(ids, Literal) + "]::text[]))"
}

// HasID returns the condition for rows with one of some ids, as they are in a message. A cast to text would write some types differently.
func (t *Table) HasID(ids []string) string {
	return "format('%s', " + t.ID() + ") IN (SELECT unnest(ARRAY[" + List(ids, Literal) + "]::text[]))"
}

// bounded returns the condition for the rows up to a set's bound. It can use an index.
func (s RowSet) bounded(t *Table) string {
	switch {
	case s.Column != "" && t.Has(s.Column):
		return Column(s.Column) + " <= " + Literal(s.UpTo)
	case !s.Until.IsZero() && t.CreatedName() != "":
		return t.Times().Created("<=", s.Until)
	}
	return "false"
}

// Or returns the condition that one of the terms holds, in parentheses.
func Or(terms ...string) string {
	terms = slices.DeleteFunc(slices.Clone(terms), func(term string) bool { return term == "false" })
	if len(terms) == 0 {
		return "false"
	}
	return "(" + strings.Join(terms, " OR ") + ")"
}

// OldRows returns a set of every row that exists now. It reads none of them.
func OldRows(ctx context.Context, q Querier) (s RowSet, err error) {
	err = q.QueryRow(ctx, "SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint, clock_timestamp()").Scan(&s.XID, &s.Until)
	return s, err
}

// ReadRowSet describes the rows that meet a condition, with at most this many ids. tx must have the settings AsReplicated. If all rows can be
// listed, the set is exact, and its XID is 0. Otherwise it may include other rows too.
func ReadRowSet(ctx context.Context, tx pgx.Tx, t *Table, where string, most int) (RowSet, error) {
	sql := fmt.Sprint("SELECT left(", t.ID(), "::text, ", longestID+1, ")", t.From(), " WHERE ", And(where, t.ID()+" IS NOT NULL"), " LIMIT ", most+1)
	few, err := firstValues(ctx, tx, sql)
	complete := len(few) <= most && !slices.ContainsFunc(few, func(id string) bool { return len(id) > longestID })
	if err != nil || complete {
		return RowSet{IDs: few}, err
	}

	// The rows cannot all be listed. Describe them by a bound, and list only those that it may miss.
	s, err := OldRows(ctx, tx)
	if err != nil {
		return s, err
	}
	now, err := readFiles(ctx, tx, t.Name)
	if err != nil {
		return s, err
	}
	if now.before <= s.XID { // otherwise an older transaction is open, and the rewritten rows still look changed
		s.Files = now.digest
	}

	// One row that is dated far ahead would put all new rows below the bound. A day allows for a column in another time zone.
	column, ordinary := t.CreatedName(), t.Times().Created("<=", s.Until.Add(24*time.Hour))
	if t.sequenced() {
		column, ordinary = t.order.Columns[0], "true"
	}
	s.Until = time.Time{} // the rows can be read, so a column bounds them
	if column != "" {
		sql := "SELECT " + Column(column) + t.From() + " WHERE " + And(where, ordinary, Column(column)+" IS NOT NULL") + " ORDER BY 1 DESC LIMIT 1"
		err = Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
			s.Column, s.UpTo = column, string(row[0].Data)
			return nil
		})
	}
	if err != nil {
		return s, err
	}

	exceptions := "(" + s.bounded(t) + ") IS NOT TRUE"
	if !t.sequenced() { // an operator who requeues a failed row may also give it a new created_at
		exceptions = Or(exceptions, t.Neither())
	}
	s.IDs, err = readIDs(ctx, tx, t, And(where, exceptions), most)
	return s, err
}

// ReadNarrowSet is ReadRowSet, but leaves out the rows beyond the bound where that loses none.
func ReadNarrowSet(ctx context.Context, tx pgx.Tx, t *Table, where string, most int) (RowSet, error) {
	s, err := ReadRowSet(ctx, tx, t, where, most)
	if err != nil || s.XID == 0 {
		slices.Sort(s.IDs)
		return s, err
	}
	narrow := RowSet{IDs: s.IDs, XID: 1, Column: s.Column, UpTo: s.UpTo} // no row has a lower xmin
	var loses bool
	err = tx.QueryRow(ctx, "SELECT EXISTS (SELECT"+t.From()+" WHERE "+And(where, narrow.Condition(t)+" IS NOT TRUE")+")", pgx.QueryExecModeExec).Scan(&loses)
	if loses {
		return s, err
	}
	return narrow, err
}

// sequenced reports whether one integer order column is the best bound for a set of rows. A sequence whose values do not grow gives later rows
// values below the bound, so it serves only if there is no time.
func (t *Table) sequenced() bool {
	growth := t.GrowthOf(t.order.Columns[0])
	lastResort := growth.Sequence != "" && t.CreatedName() == ""
	return t.order.Integer && (growth.Grows() || lastResort)
}

// KnownDone is Done, without the rows that count as done only because no value is configured as published.done.
func (t *Table) KnownDone() string {
	if t.Published.Done == "" && t.Published.hasValues() && !t.flagged() {
		return "false"
	}
	return t.Done()
}

// Neither returns the condition for our rows that are not pending, and not known to be done.
func (t *Table) Neither() string {
	return And(t.Ours(), Or(t.Unpublished(), t.KnownDone())+" IS NOT TRUE")
}
