package unsent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// mostPolled is how many rows with an unknown status countPolled counts at most. If there are more, the report says "at least".
const mostPolled = 1000

// countPolled counts the rows that polling will never publish because their status is neither pending nor done, such as a misspelt 'NWE'.
// Rows from before the first start do not count. In a large table it reads only the newest rows, and those that the last count found.
//
// The result goes to last.found. That keeps its value while counting is throttled, and while no takeover says which rows are from before
// the first start.
func (c *Counter) countPolled(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, o *source.Outbox, t *outboxsql.Table, last *counted) error {
	if len(t.Published.Pending) == 0 || last.isThrottled() { // without a status column, every row is either pending or done
		return nil
	}
	takeover, err := records.Of(c.Source, conn).Takeover(ctx, o)
	if err != nil || !takeover.Recorded {
		return err
	}

	last.took = 0
	defer last.timed()()
	return c.read(ctx, sql, func(tx pgx.Tx) error {
		activity, err := outboxsql.ReadActivity(ctx, tx, t.Name)
		ranges := []string{"true"}
		if err == nil && activity.Bytes > outboxsql.SmallTable {
			ranges[0], err = outboxsql.NewestRows(ctx, tx, t)
			// Also read the rows that the last count found, by their ctids. (0,0) is added so that the array is valid if there are none. No row
			// has that ctid.
			ranges = append(ranges, "t.ctid = ANY ("+pgquote.Literal(`{"`+strings.Join(append(last.seen, "(0,0)"), `","`)+`"}`)+"::tid[])")
		}
		if err == nil {
			_, err = tx.Exec(ctx, outboxsql.SetLocal("enable_seqscan = off", "jit = off", outboxsql.WithoutSorting))
		}
		if err != nil {
			return err
		}

		for i, within := range ranges {
			ranges[i] = fmt.Sprint("(SELECT t.tableoid, t.ctid::text, left(", outboxsql.Column(t.Published.Column), "::text, 40)", t.From(), " WHERE ",
				outboxsql.And(within, t.Neither(), "("+takeover.Condition(t)+") IS NOT TRUE"), " LIMIT ", mostPolled+1, ")")
		}
		var seen []string
		values := map[string]bool{}
		err = outboxsql.Rows(ctx, tx, strings.Join(ranges, " UNION "), nil, func(row decoder.Tuple) error {
			seen = append(seen, string(row[1].Data))
			if row[2].Kind == decoder.ValueNull {
				values["NULL"] = true
			} else if len(values) < 3 {
				values[fmt.Sprintf("%q", row[2].Data)] = true
			}
			return nil
		})
		if err != nil {
			return err
		}

		last.seen = seen[:min(len(seen), mostPolled)]
		last.found = nil
		if len(seen) > 0 {
			more := len(seen) > mostPolled || activity.Bytes > outboxsql.SmallTable
			last.found = append(last.found, unknownStatus(t, len(last.seen), more, slices.Sorted(maps.Keys(values))))
		}
		return nil
	})
}
