package unsent

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// notPublished returns a text such as "3 rows of public.outbox are not published". With more, it begins with "at least", or says that
// rows may not be published if their number is 0.
func notPublished(t *outboxsql.Table, rows int, more bool) string {
	text := fmt.Sprintf("%s of %s %s", units.Rows(rows), t.Name, units.Agree(rows, "is not published", "are not published"))
	if more && rows == 0 {
		return "rows of " + t.Name + " may not be published"
	}
	if more {
		return "at least " + text
	}
	return text
}

// bypassed returns a report of the rows that the slot has not sent, with one entry for each reason. rows holds their keys, each labelled
// with its reason. All attached partitions have the same reason, so they share an entry.
func bypassed(t *outboxsql.Table, b outboxsql.Boundary, rows *missing.Keys) (all []slotmonitor.Unsent) {
	for _, r := range notSent(t, b) {
		n, more := rows.Count(r.Reason), rows.Incomplete[r.Reason]
		named := slices.ContainsFunc(all, func(u slotmonitor.Unsent) bool { return u.Reason == r.Reason })
		if !named && (n > 0 || more) {
			all = append(all, slotmonitor.Unsent{Table: t.Name, Reason: r.Reason, Rows: n, More: more, What: notPublished(t, n, more), Why: r.Why, Command: rowstate.Publish})
		}
	}
	return all
}

func notSent(t *outboxsql.Table, b outboxsql.Boundary) rowstate.Rules {
	return rowstate.Of(t, rowstate.Records{Boundary: b}).Only(rowstate.NotSent)
}

// skippedFor is how long after a first start the rows that it has left out are still reported.
const skippedFor = 30 * 24 * time.Hour

// skipped returns the report of the rows that a first start has left out because of slot.snapshot: skip. It is empty if there were
// none, or if that start is more than skippedFor ago.
func skipped(t *outboxsql.Table, s outboxsql.Skipped) []slotmonitor.Unsent {
	if time.Since(s.At) > skippedFor {
		return nil
	}
	what := fmt.Sprintf("%d rows of %s", s.Rows, t.Name)
	switch {
	case s.Rows == 0:
		what = "the older rows of " + t.Name
	case s.Rows == 1:
		what = "1 row of " + t.Name
	case s.More:
		what = "more than " + what
	}
	return []slotmonitor.Unsent{{
		Table: t.Name, Reason: "skipped", Rows: s.Rows, More: s.More, What: what, Command: rowstate.PublishAll,
		Why: "left out by slot.snapshot: skip at the first start, on " + s.At.UTC().Format(time.DateOnly),
	}}
}

// uncounted returns the report for a table that the role may not read. It has no numbers, and names only what the records prove by
// themselves: attached partitions with unsent rows, and rows that verification has found missing.
func uncounted(t *outboxsql.Table, b outboxsql.Boundary) []slotmonitor.Unsent {
	more := map[string]bool{}
	for _, r := range notSent(t, b) {
		more[r.Reason] = r.Partition != 0 || r.Reason == rowstate.Missing
	}
	return bypassed(t, b, &missing.Keys{Incomplete: more})
}

// unscanned returns the report for a large table that is not read, from its boundary alone and without numbers. It leaves out requeued
// rows, because only the table shows whether a row was made pending again.
func unscanned(t *outboxsql.Table, b outboxsql.Boundary) []slotmonitor.Unsent {
	more := map[string]bool{}
	for _, r := range notSent(t, b) {
		more[r.Reason] = r.Reason != rowstate.Requeued
	}
	return bypassed(t, b, &missing.Keys{Incomplete: more})
}

// unknownStatus returns the report of rows that polling passes over because their status is neither pending nor done. values holds examples
// of that status.
func unknownStatus(t *outboxsql.Table, rows int, more bool, values []string) slotmonitor.Unsent {
	return slotmonitor.Unsent{
		Table: t.Name, Reason: rowstate.UnknownStatus, Rows: rows, More: more, What: notPublished(t, rows, more),
		Why: t.Published.Column + " is " + strings.Join(values, " or ") + ", which means neither pending nor done. To publish such rows, add the value to " +
			"outboxes[].published.pending and restart the bridge, or update them to a pending value. To leave them out, exclude them with outboxes[].only",
	}
}

// unknownValue returns a report if a table does not fit the configuration because of a column that outboxes[].only names. For example,
// the filter names a value of an enum, and a migration has renamed it. The filter then selects none of those rows, so they may not be
// published. err is why the table does not fit. For any other error, the result is empty.
func unknownValue(o *source.Outbox, err error) []slotmonitor.Unsent {
	wrong, unfit := errors.AsType[*event.SchemaError](err)
	if !unfit || o.Table.Only[wrong.Column] == nil {
		return nil
	}
	return []slotmonitor.Unsent{{
		Table: o.Table.Name, Reason: rowstate.UnknownStatus, More: true, What: "rows of " + o.Table.Name + " may not be published",
		Why: "column " + wrong.Column + ": " + wrong.Reason + ". Correct outboxes[].only, restart the bridge, and run tidegate recover",
	}}
}
