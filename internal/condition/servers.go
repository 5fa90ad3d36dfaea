package condition

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/slot"
)

// stored judges the captures and the gap.
func (f *Facts) stored() (all []Finding) {
	for _, fault := range f.Captures {
		all = append(all, Finding{
			Kind: CaptureFails, Level: slotmonitor.Warn, Reasons: []string{fault + "; run " + runDoctor},
			Title: captureTitle, Why: fault, Command: runDoctor,
		})
	}
	if f.Gap != "" {
		all = append(all, Finding{
			Kind: GapOpen, Level: slotmonitor.Warn, Reasons: []string{incident.GapOpen.Incident(f.Gap).What + "; " + records.GapHint},
			Title: gapTitle, Why: f.Gap, Command: incident.Command,
		})
	}
	return all
}

// servers judges whether this process can read NATS and PostgreSQL. A bridge that answers reports whether it is affected too.
func (f *Facts) servers() (all []Finding) {
	if f.NATSErr != nil {
		all = append(all, ownNATSFailure(NATSDown, slotmonitor.Critical, natsfault.NoAnswer.Title(), f.NATSErr))
	}

	for _, lock := range f.Locks {
		if f.Config.Polls() { // a slot sends the rows of a locked table too
			all = append(all, f.locked(lock.Table, lock.Text))
		}
	}
	all = append(all, f.unread()...)
	if pgsession.IsLockTimeout(f.PostgresErr) {
		return append(all, f.locked("", f.PostgresErr.Error()))
	}
	if f.PostgresErr != nil {
		down := finding(PostgresDown, slotmonitor.Warn, "PostgreSQL cannot be read", f.PostgresErr.Error(), runDoctor)
		down.Hint = cmp.Or(slot.Explain(f.PostgresErr), "check that the server is running and that postgres.url is correct")
		if exitcode.Code(f.PostgresErr) == exitcode.Usage { // the server has answered, as about a table that cannot be polled
			down.Hint = cmp.Or(exitcode.Hint(f.PostgresErr), down.Hint)
		}
		if f.Bridge == nil {
			down.Level = slotmonitor.Critical
		}
		all = append(all, down)
	}
	return all
}

// locked returns the finding for a locked table, which is "" if only why names it. The lock may hide the age of the backlog. So the time
// for which the bridge has waited takes its place.
func (f *Facts) locked(table, why string) Finding {
	found := finding(Locked, slotmonitor.Warn, "a table in PostgreSQL is locked, so its rows wait", why, "")
	found.Hint = pgsession.UnlockAdvice
	if f.Bridge == nil {
		found.Level = slotmonitor.Critical
		return found
	}

	for _, p := range f.Bridge.Degraded {
		name, _ := nameOf(p)
		isThisLock := name == health.ProblemLock && (table == "" || p.What == health.LockOn(table))
		if isThisLock && f.hasLastedTooLong(p) {
			found.Level = slotmonitor.Critical
		}
	}
	return found
}

// hasLastedTooLong reports whether the bridge has had a problem for monitor.critical.age.
func (f *Facts) hasLastedTooLong(p health.Problem) bool {
	limit := f.Config.Monitor.Critical.Age
	return limit > 0 && f.Now.Sub(p.Since) >= limit
}

// unread judges the polled outboxes that this process cannot read. One that the bridge reports as stopped has its finding already.
func (f *Facts) unread() (all []Finding) {
	for _, table := range slices.Sorted(maps.Keys(f.Unread)) {
		isReported := func(p health.Problem) bool { return p.What == health.ProblemOutbox+" "+table }
		if f.Bridge != nil && slices.ContainsFunc(f.Bridge.Degraded, isReported) {
			continue
		}
		err := f.Unread[table]
		found := finding(RowsWait, slotmonitor.Warn, "the outbox "+table+" cannot be read", err.Error(), "")
		if found.Hint = exitcode.Hint(err); found.Hint == "" {
			found.Command = runDoctor
		}
		if f.Bridge == nil {
			found.Level = slotmonitor.Critical
		}
		all = append(all, found)
	}
	return all
}

// standby finds a monitor that cannot see the source's slot.
func (f *Facts) standby() []Finding {
	if f.Server == nil || !f.Server.Standby || f.Config.Polls() {
		return nil
	}
	return []Finding{warning("", "the monitor is connected to a standby of PostgreSQL, and cannot watch the slot on the primary",
		"let the monitor's postgres.url lead to the primary, or list all hosts in it")}
}
