package maintain

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// deletePage reads the next page of rows in the table's order, and deletes those that are published and old enough. It deletes
// by ctid, so the id needs no index. A page includes all rows that are equal to its last one in the order column, because the
// next page begins after that value.
//
// Its arguments are: 1 the table, 2 the order column, 3 the condition for an old row, 4 keepReasonSQL, 5 the WHERE clause that skips earlier
// pages, 6 the rows of a page, 7 the DELETE, or a SELECT in a dry run, and 8 the order of NULL.
const deletePage = `
WITH page AS MATERIALIZED (
	SELECT t.ctid AS at, t.%[2]s AS place, %[3]s AS old, %[4]s AS reason
	  FROM ONLY %[1]s AS t %[5]s ORDER BY t.%[2]s%[8]s FETCH FIRST (%[6]d) ROWS WITH TIES
), gone AS (
	%[7]s
), kept AS (
	SELECT reason, count(*) AS n FROM page WHERE old AND reason IS NOT NULL GROUP BY 1
)
SELECT (SELECT count(*) FROM gone), count(*) FILTER (WHERE old IS NOT FALSE), (array_agg(place ORDER BY place DESC))[1]::text,
       (SELECT array_agg(reason ORDER BY reason) FROM kept), (SELECT array_agg(n ORDER BY reason) FROM kept) FROM page`

// deleteRows deletes the rows of a table that are published and old enough, one page per transaction. After each page it pauses
// for as long as the page took. It stops at the first page without old rows. Old rows after that page wait for a later run.
// A large table without an index loses no row, and is added to t.unindexed.
func (m *Maintainer) deleteRows(ctx context.Context, t *outbox, from string, p *proof) error {
	order, err := orderOf(ctx, m.read, t.sql, from)
	if err != nil {
		return err
	}
	if order.tooSlow {
		t.unindexed = append(t.unindexed, from)
		return nil
	}

	gone := "DELETE FROM ONLY " + from + " WHERE ctid = ANY (ARRAY (SELECT at FROM page WHERE old AND reason IS NULL)) RETURNING 1"
	if m.DryRun {
		gone = "SELECT FROM page WHERE old AND reason IS NULL"
		if err := m.checkMayDelete(ctx, t, from); err != nil {
			return err
		}
	}

	reason := m.keepReasonSQL(t, p.published)
	column, first := pgquote.Ident(order.Column), ""
	if order.NullsFirst { // A page of only NULL would be the last.
		first = "WHERE t." + column + " IS NOT NULL"
	}
	// The planner would compare a constant with the lowest value in the index, and read past all deleted entries for that.
	behind := fmt.Sprintf("WHERE t.%s > (SELECT $2::%s)", column, order.typ)
	for where, last := first, (*string)(nil); ; where = behind {
		args := []any{p.parkedIn(t)}
		if last != nil {
			args = append(args, *last)
		}
		query := fmt.Sprintf(deletePage, from, column, t.sql.Times().Created("<", m.cutoff()), reason, where, m.Source.Config.Retention.Batch, gone, order.Ascending())
		var deleted, old int64
		var reasons []int
		var kept []int64
		began := time.Now()
		if err := m.change.QueryRow(ctx, query, args...).Scan(&deleted, &old, &last, &reasons, &kept); err != nil {
			return m.adviseOnRefusal(ctx, t, fmt.Errorf("delete rows of %s: %w", from, err))
		}

		t.Deleted += deleted
		t.countKept(reasons, kept)
		m.showProgress("deleting rows of "+t.Table, t.Deleted)
		if old == 0 || last == nil {
			return nil
		}
		// Without a pause, the time from commit to stream more than doubled.
		if err := retry.Sleep(ctx, time.Since(began)); err != nil {
			return err
		}
	}
}

// adviseOnRefusal adds a hint if a constraint or a trigger of the application has refused a deletion, or if the role lacks a
// privilege.
func (m *Maintainer) adviseOnRefusal(ctx context.Context, t *outbox, err error) error {
	switch {
	case outboxsql.IsRefusal(err):
		return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: outboxsql.AdviseOnRefusal(ctx, m.change, t.sql.Name, err)}
	case pgerr.Is(err, pgerr.InsufficientPrivilege):
		return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: m.deleteHint(ctx, t)}
	}
	return err
}
