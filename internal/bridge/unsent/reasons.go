package unsent

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// The reasons why nothing publishes a row. They are values in JSON, and labels of a metric.
const (
	Requeued      = "requeued"       // it was made pending by an UPDATE
	Added         = "added_outbox"   // it was pending when its outbox was added
	Attached      = "attached"       // it came with an attached partition
	PassedOver    = "passed_over"    // it is in an attached partition that the walsender has ignored
	UnknownStatus = "unknown_status" // it is neither pending nor done
	Unproven      = "unproven"       // no record shows that it was published; such rows are only kept, and not counted as unsent
)

// The commands that deal with such rows.
const (
	Publish = incident.Command + " --yes"
	Dismiss = Publish + " --dismiss"
)

// Why returns what is wrong with the rows that the slot has not sent for a reason.
func Why(reason string) string {
	return map[string]string{
		Requeued:   "set to pending again, and a slot sees only inserts",
		Added:      "written before the table was added to the configuration",
		Attached:   "in a partition that was attached with rows, which a slot does not send",
		PassedOver: "in an attached partition, whose rows PostgreSQL 13 and 14 do not send until the bridge has reconnected",
	}[reason]
}

func reasonOf(part outboxsql.Attached) string {
	if part.PassedOver {
		return PassedOver
	}
	return Attached
}

// notPublished returns the beginning of a sentence about some rows.
func notPublished(t *outboxsql.Table, rows int, more bool) string {
	text := fmt.Sprintf("%d rows of %s are not published", rows, t.Name)
	if rows == 1 {
		text = "1 row of " + t.Name + " is not published"
	}
	if more && rows == 0 {
		return "rows of " + t.Name + " may not be published"
	}
	if more {
		return "at least " + text
	}
	return text
}

// bypassed describes the rows that the slot has not sent. The label of each is its reason.
func bypassed(t *outboxsql.Table, rows *missing.Keys) (all []slotmonitor.Unsent) {
	for _, reason := range []string{PassedOver, Attached, Added, Requeued} {
		if n, more := rows.Count(reason), rows.Incomplete[reason]; n > 0 || more {
			all = append(all, slotmonitor.Unsent{Table: t.Name, Reason: reason, Rows: n, More: more, What: notPublished(t, n, more), Why: Why(reason), Command: Publish})
		}
	}
	return all
}

// uncounted describes the partitions of a table that the role may not read.
func uncounted(t *outboxsql.Table, b outboxsql.Boundary) []slotmonitor.Unsent {
	more := map[string]bool{}
	for _, part := range b.Parts {
		more[reasonOf(part)] = more[reasonOf(part)] || part.Unsent
	}
	return bypassed(t, &missing.Keys{Incomplete: more})
}

// unknownStatus describes the rows that polling passes over. values are some of those that their status has.
func unknownStatus(t *outboxsql.Table, rows int, more bool, values []string) slotmonitor.Unsent {
	return slotmonitor.Unsent{
		Table: t.Name, Reason: UnknownStatus, Rows: rows, More: more, What: notPublished(t, rows, more),
		Why: t.Published.Column + " is " + strings.Join(values, " or ") + ", which means neither pending nor done. To publish such rows, add the value to " +
			"outboxes[].published.pending and restart the bridge, or update them to a pending value. To leave them out, exclude them with outboxes[].only",
	}
}
