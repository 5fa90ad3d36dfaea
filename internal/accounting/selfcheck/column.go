package selfcheck

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// chooseColumn picks the column by which new rows are found, or sets o.obstacle if none will do. In a large table, the column needs an
// index. It must have no NULLs: an UPDATE that fills them would make old rows look new, although their messages may have expired.
//
// It fills o.usable, o.columns.Filled and the column of o.scope. Call it only once for an outbox. full holds the indexes that are not
// partial, and bytes is the size of the table.
func (o *outbox) chooseColumn(ctx context.Context, tx pgx.Tx, full outboxsql.Indexes, bytes int64) error {
	t := o.table
	finders, err := outboxsql.FindersWith(ctx, tx, t, full)
	if err != nil || len(finders) == 0 {
		o.obstacle = records.VerifyNoColumn
		return err
	}

	for _, c := range t.Binding.Columns() {
		if !t.GrowthOf(c.Name).Nullable {
			o.columns.Filled = append(o.columns.Filled, c.Name)
		}
	}

	small := bytes <= outboxsql.SmallTable
	obstacle := records.VerifyNoIndex
	for _, f := range finders {
		if small {
			// A small table is read without an index, so the condition of a partial one does not limit its rows.
			f.Where = ""
		}
		readable := small || f.Indexed
		mayHaveNulls := t.GrowthOf(f.Column).Nullable
		if mayHaveNulls && readable {
			if mayHaveNulls, err = o.hasNull(ctx, tx, f); err != nil {
				return err
			}
			if !mayHaveNulls {
				o.columns.Filled = append(o.columns.Filled, f.Column)
			}
		}

		switch {
		case !readable:
		case mayHaveNulls:
			obstacle = records.VerifyNulls
		default:
			o.usable = append(o.usable, f)
		}
	}
	if len(o.usable) == 0 {
		o.obstacle = obstacle
		return nil
	}

	best := o.usable[0]
	o.scope.Column, o.scope.Where = best.Column, best.Where
	o.scope.Type = t.TypeOf(best.Column)
	return nil
}

// rowQuery returns a query that finds one row whose value in the column f passes an SQL test, such as " IS NULL". Its ORDER BY only
// serves to make the server use the column's index.
func (o *outbox) rowQuery(f outboxsql.Finder, test string) string {
	column := outboxsql.Column(f.Column)
	return "SELECT " + column + o.table.From() + " WHERE " + outboxsql.And(column+test, cmp.Or(f.Where, "true")) + " ORDER BY 1" + f.Ascending() + " LIMIT 1"
}

// hasNull reports whether any row has NULL in a column. Verification cannot find new rows by such a column.
func (o *outbox) hasNull(ctx context.Context, tx pgx.Tx, f outboxsql.Finder) (has bool, err error) {
	err = outboxsql.Rows(ctx, tx, o.rowQuery(f, " IS NULL"), nil, func(decoder.Tuple) error {
		has = true
		return nil
	})
	return has, err
}

// inScope limits an SQL condition to the rows of the partial index by which verification finds rows. Without such an index, it selects
// the same rows as where.
func inScope(scope records.VerifiedScope, where string) string {
	return outboxsql.And(where, cmp.Or(scope.Where, "true"))
}

// handover carries the position of verification over to another column. For example, rows were found by created_at until a migration added
// seq. The position was a time, and must become a value of seq, or the rows since the last round would never be compared.
type handover struct {
	// from is the last cut of the record of verification, at the time when the handover was worked out. If the stored record has another
	// cut by now, another process has gone on, and this handover is not applied: see resume.
	from records.Cut
	// after is the value of the new column above which rows are yet to be compared.
	after string
	// rest is an SQL condition for rows that are new according to the former column, but do not lie above after in the new one. The first
	// pass compares them too. It is "" if the former column cannot be used any more.
	rest string
}

// sameHistory reports whether two scopes have the same table, id and stream, with no accepted restore or loss between them. A cut of one is
// then valid in the other, even if their columns differ.
func sameHistory(a, b records.VerifiedScope) bool {
	return a.Keys == b.Keys && a.Stream == b.Stream && a.Accepted == b.Accepted
}

// readHandover works out where the record v goes on when the column, its type or its partial index has changed, and sets o.handover.
//
// If the new column shows which rows are old, the position is the value of the newest old row. It does not show that if an UPDATE may have
// filled it since the last round. The position is then o.highest, and the rows since v can be found only by the former column: see
// handover.rest.
func (o *outbox) readHandover(ctx context.Context, tx pgx.Tx, v records.Verified) (err error) {
	t := o.table
	h := handover{from: v.Last, after: o.highest}
	retyped := v.Scope.Column == o.scope.Column && v.Scope.Type != o.scope.Type
	wasFilled := slices.Contains(v.Columns.Filled, o.scope.Column) && !retyped
	if wasFilled || o.columns.Zeros { // only then does the column tell old rows from new ones
		if h.after, err = o.readNewestOld(ctx, tx, v.Last); err != nil {
			return err
		}
	}
	former := outboxsql.Index{Column: v.Scope.Column, Where: v.Scope.Where}
	isFormer := func(f outboxsql.Finder) bool { return f.Column == former.Column && f.Where == former.Where }
	stillUsable := slices.ContainsFunc(o.usable, isFormer) && t.TypeOf(former.Column) == v.Scope.Type
	if stillUsable && h.after != "" {
		h.rest = inScope(v.Scope, outboxsql.And(
			outboxsql.Range{Column: former.Column, After: v.After}.Condition(t),
			fmt.Sprint(outboxsql.RowXID, " >= ", v.Earlier.XID),
			"("+outboxsql.Range{Column: o.scope.Column, After: h.after}.Condition(t)+") IS NOT TRUE",
		))
	}
	o.handover = &h
	return nil
}

// mostWalked is how many of the newest rows readNewestOld reads at most, in its search for an old one.
const mostWalked = 100_000

// readNewestOld returns the highest value of the column among the rows that are older than a cut. Verification goes on above that value. A
// result that is too high leaves new rows uncompared. One that is too low may call old rows missing.
//
// It reads down from o.highest. If mostWalked rows are all new, it returns the value of the last one, so only the rows above it are compared.
// If there are fewer rows and all look new, it returns "", and all are compared. But without a created_at that has a time zone, they may be
// old rows that were all updated, so it then returns o.highest.
func (o *outbox) readNewestOld(ctx context.Context, tx pgx.Tx, cut records.Cut) (value string, err error) {
	t := o.table
	column := outboxsql.Column(o.scope.Column)
	old := []string{fmt.Sprint(outboxsql.RowXID, " < ", cut.XID)}
	if o.columns.Zeros {
		old = append(old, column+" = '0'")
	}
	if t.CreatedName() != "" { // an updated old row has a new transaction id, so its created_at counts too
		old = append(old, t.Times().Created("<", cut.At.Add(-o.clockError())))
	}
	if t.CreatedName() == "" || t.Times().CreatedWithoutZone() { // without a reliable time, all rows may be old ones that were updated
		value = o.highest
	}
	descending := o.usable[0].Descending()
	newest := "SELECT " + column + " AS value, " + outboxsql.Or(old...) + " AS is_old, row_number() OVER (ORDER BY " + column + descending + " ROWS CURRENT ROW) AS n" +
		t.From() + " WHERE " + inScope(o.scope, outboxsql.Range{Column: o.scope.Column, UpTo: o.highest}.Condition(t)) + " ORDER BY 1" + descending
	query := fmt.Sprint("SELECT value FROM (", newest, " LIMIT ", mostWalked, ") AS newest WHERE is_old OR n = ", mostWalked, " ORDER BY 1 DESC LIMIT 1")
	err = outboxsql.Rows(ctx, tx, query, nil, func(row decoder.Tuple) error {
		value = string(row[0].Data)
		return nil
	})
	return value, err
}

// mayBeRenumbered returns the SQL condition for rows that look new, but may be old. A migration can add a sequence column in which old rows
// have 0, and number them later by UPDATE. Their messages may have expired, so they must not be called missing.
func (o *outbox) mayBeRenumbered() string {
	switch {
	case o.record.Columns.Zeros && !o.columns.Zeros: // the last rows with 0 were just numbered or deleted, so any row may be one of them
		return "true"
	case o.columns.Zeros && o.table.CreatedName() != "":
		return o.table.Times().Created("<", o.columns.NumberedSince.Add(-o.clockError()))
	}
	return "false"
}

// byClock reports whether the column by which new rows are found has the default clock_timestamp(), so that its values come from the
// server's clock.
func (o *outbox) byClock() bool {
	return o.table != nil && o.table.GrowthOf(o.scope.Column).Filler == outboxsql.ByClock
}

// notAhead returns the position v.After for a column that the server's clock fills, but no later than the time of the last cut. A later
// position comes from a row that was dated by a faster clock, and would hide the new rows below it. Between two passes of a round, the
// position is rightly past the last cut, and stays.
func notAhead(v records.Verified) string {
	const layout = "2006-01-02 15:04:05.999999-07"
	after, err := time.Parse(layout, v.After)
	betweenPasses := v.ReadFrom > v.Last.Seq
	if err != nil || betweenPasses || !after.After(v.Last.At) {
		return v.After
	}
	return v.Last.At.UTC().Format(layout)
}
