package condition

import (
	"cmp"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// backlog judges polled tables. Parked rows count as unpublished there, so with them an age is only a warning.
func (f *Facts) backlog() []Finding {
	b := f.Backlog
	if b == nil || !b.LongestWait().Known() {
		return nil
	}

	older := func(limit time.Duration) bool { return limit > 0 && b.LongestWait().Duration() >= limit }
	mayBeParked := f.Bridge != nil && f.Bridge.Parked != 0

	var level slotmonitor.Level
	switch {
	case older(f.Config.Monitor.Critical.Age) && !mayBeParked:
		level = slotmonitor.Critical
	case older(f.Config.Monitor.Warn.Age):
		level = slotmonitor.Warn
	default:
		return nil
	}
	found := finding(Backlog, level, "the oldest unpublished row is "+b.LongestWait().Span("")+" old", "", "")
	found.subject, found.symptom = "rows", true
	return []Finding{found}
}

// parkingMayLast is for how long rows may keep being parked while none is stored. One burst of bad rows is shorter.
const parkingMayLast = 2 * time.Minute

// parked judges parked rows. They are critical if they are the reason why events stand still.
func (f *Facts) parked() []Finding {
	b := f.Bridge
	if b == nil || b.Parked == 0 {
		return nil
	}

	level, text := slotmonitor.Warn, slotmonitor.ParkedText(b.Parked, b.Waiting)
	if b.OnlyParking.Duration() >= parkingMayLast && len(b.Problems) == 0 {
		level, text = slotmonitor.Critical, "rows keep being parked, and none is stored: "+text
	}
	return []Finding{{
		Level: level, Reasons: []string{text + ": tidegate parked list"}, Title: units.Capital(text), Command: "tidegate parked", Tab: "parked",
		Why: "A parked row cannot be published as it is, and later rows of its aggregate wait behind it", subject: "rows",
	}}
}

// unsent judges the rows that nothing will publish. It is critical if the slot has missed ordinary inserts.
func (f *Facts) unsent() (all []Finding) {
	for _, u := range f.Unsent {
		found := Finding{Kind: Unsent, Level: slotmonitor.Warn, Reasons: []string{u.String()}, Title: units.Capital(u.What), Why: units.Capital(u.Why), Command: u.Command}
		found.subject = u.Table + " " + u.Reason
		if u.Reason == rowstate.PassedOver {
			found.Level = slotmonitor.Critical
		}
		all = append(all, found)
	}
	return all
}

// tables judges tables that are not published, or whose copy does not go on.
func (f *Facts) tables() (all []Finding) {
	if f.TablesUnknown != "" {
		all = append(all, finding(Table, slotmonitor.Warn, "the state of the tables cannot be read", f.TablesUnknown, ""))
	}
	for _, t := range f.Tables {
		var found Finding
		switch t.State {
		case changes.Suspended:
			found = finding(Table, slotmonitor.Critical, "changes of table "+t.Table+" are not published", t.Problem, runDoctor)
			found.ofMany = "Changes of %s are not published"
		case changes.Adding:
			found = finding(Table, slotmonitor.Warn, "table "+t.Table+" is not published yet", t.Problem, "")
			found.ofMany = "%s are not published yet"
		case changes.Postponed, changes.Incomplete:
			found = finding(Table, slotmonitor.Warn, "the snapshot of table "+t.Table+" is "+t.State, t.Problem, "")
			found.ofMany = "The snapshots of %s are " + t.State
		default:
			continue
		}
		found.table = t.Table
		all = append(all, found)
	}
	return all
}

// JoinTables returns findings in which tables that have the same state for the same reason share one.
func JoinTables(findings []Finding, names *units.Tables) (joined []Finding) {
	key := func(found Finding) [2]string { return [2]string{cmp.Or(found.ofMany, found.Title), found.Why} }
	for _, alike := range units.Group(findings, key) {
		first := alike[0]
		if first.table == "" || len(alike) == 1 {
			joined = append(joined, alike...)
			continue
		}
		first.Title = fmt.Sprintf(first.ofMany, units.NameTables(names, alike, func(found Finding) string { return found.table }))
		joined = append(joined, first)
	}
	return joined
}

// uncounted finds polled rows that the monitor cannot count.
func (f *Facts) uncounted() []Finding {
	if f.BacklogErr == nil {
		return nil
	}

	found := warning("rows", "the monitor cannot count the unpublished rows", runDoctor)
	switch {
	case pgsession.IsLockTimeout(f.BacklogErr):
		found.Title, found.Hint = reports[health.ProblemLock].title, pgsession.UnlockAdvice
	case errorpolicy.PostgresFault(f.BacklogErr) == errorpolicy.PostgresPermission:
		found.Title += ", because its role lacks a privilege in PostgreSQL"
	}
	return []Finding{found}
}

func (f *Facts) consumers() (all []Finding) {
	if f.Consumers == nil {
		return nil
	}
	for _, c := range f.Consumers.Problems {
		found := warning(c.Stream+" "+c.Name+" "+string(c.Kind), "consumer "+c.Name+": "+c.Problem, "tidegate consumers")
		found.grave = c.Level == consumers.Critical
		all = append(all, found)
	}
	return all
}
