package capability

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// recoversGaps reports whether the outbox has a slot that can be lost, and keeps the rows from which the gap is then published.
func (o *outbox) recoversGaps() bool { return !o.polled && o.kept }

// isCounter reports whether a column shows which rows are new, independently of created_at.
func (o *outbox) isCounter(column string) bool {
	return o.alwaysGrows(column) && column != o.table.CreatedName()
}

// hasFullIndex reports whether an index of all rows begins with a column.
func (o *outbox) hasFullIndex(column string) bool {
	return slices.ContainsFunc(o.finders, func(f outboxsql.Finder) bool { return f.Column == column && f.Indexed && f.Where == "" })
}

// whyGapWaits returns what the table lacks for missing.CompareGap, as a clause that can follow "because", or "".
// A gap is the rows that a lost slot has not sent. CompareGap lets a recovery publish them before it compares all older rows. The result is also
// "" unless recoversGaps.
func (o *outbox) whyGapWaits() string {
	created := o.table.CreatedName()
	counters := slices.DeleteFunc(o.table.GrowingColumns(), func(name string) bool { return !o.isCounter(name) })
	switch {
	case !o.recoversGaps():
		return ""
	case created == "":
		return "no column is mapped as created_at"
	case len(counters) == 0:
		return "no counter numbers the rows"
	case !slices.ContainsFunc(counters, o.hasFullIndex):
		return "no index of all rows begins with " + counters[0]
	}
	return ""
}

// gapCondition returns a sentence that says when a recovery compares all rows before it publishes the gap, after a full stop, or "".
func (o *outbox) gapCondition() string {
	const waits = ". After a lost slot, new events may wait until all rows are compared"
	created := o.table.CreatedName()
	switch why := o.whyGapWaits(); {
	case why != "":
		return waits + ", because " + why
	case !o.recoversGaps():
		return ""
	case o.table.Times().CreatedWithoutZone():
		return waits + ", if " + created + " is backdated or in another time zone than assumed"
	case !o.table.GrowthOf(created).HasDefault:
		return waits + ", if " + created + " is not the time of the insert"
	}
	return ""
}
