package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/slot"
)

// safeMinor returns the first minor release of a major version that does not remove WAL which a slot needs.
// It is 0 for a version that is not listed, so all its releases pass.
func safeMinor(major int) int {
	return map[int]int{13: 22, 14: 19, 15: 14, 16: 10, 17: 6}[major]
}

func checkVersion(_ context.Context, f *Facts) []Finding {
	major, minor := f.server.Version/10000, f.server.Version%10000
	seen := fmt.Sprintf("PostgreSQL %d.%d", major, minor)
	switch {
	case major < 13:
		return one(found(Fail, seen+": the oldest supported version is 13", step(Do, "upgrade to PostgreSQL 15 or newer")))
	case major > 19:
		return one(found(Warn, seen+": the newest supported version is 19", step(Do, "try it with tidegate demo first")))
	case minor < safeMinor(major) && !f.polls():
		return one(found(Warn, fmt.Sprintf("%s: releases before %d.%d can remove WAL that a slot needs", seen, major, safeMinor(major)),
			step(Do, "install PostgreSQL %d.%d or a later minor release", major, safeMinor(major))))
	}
	return one(ok("%s", seen))
}

// refused returns the problem of this name for which run would refuse to start, or nil.
func (f *Facts) refused(name string) *slot.RefusedError {
	for _, err := range f.server.Problems(f.slot) {
		var refused *slot.RefusedError
		if errors.As(err, &refused) && refused.Check == name {
			return refused
		}
	}
	return nil
}

func checkPrimary(_ context.Context, f *Facts) []Finding {
	if r := f.refused(slot.CheckServer); r != nil {
		return one(found(Fail, r.Seen, step(Config, "postgres.url: <the primary, or all hosts separated by commas: the bridge uses the primary among them>")))
	}
	return one(ok("the server is a primary"))
}

func checkWALLevel(_ context.Context, f *Facts) []Finding {
	r := f.refused(slot.CheckWALLevel)
	switch {
	case r == nil:
		return one(ok("%s", f.server.WALLevel))
	case f.provider == selfHosted:
		return one(found(Fail, r.Seen, f.orPoll(f.setting("wal_level", "logical", true)...)...))
	}
	return one(found(Fail, r.Seen, f.orPoll(step(Do, "%s", strings.Join(grants.Prepare(f.provider), " ")))...))
}

func checkSynchronous(_ context.Context, f *Facts) []Finding {
	r := f.refused(slot.CheckSynchronous)
	if r == nil {
		return one(ok("commits do not wait for the bridge"))
	}
	if patroniNamesNoReplica(f.server, f.database) {
		return one(found(Fail, r.Seen, nameReplica(f.database)))
	}
	others, lowered := otherStandbys(f.slot.Slot, f.server, f.database)
	fix := f.setting("synchronous_standby_names", others, false)
	if lowered {
		fix = append(fix, step(Do, "this lowers the number of standbys that a commit waits for: raise it again once enough standbys match the list"))
	}
	return one(found(Fail, r.Seen, fix...))
}

// otherStandbys returns synchronous_standby_names without the bridge. The standbys that stream now replace "*".
// The number before the list is lowered if fewer names remain, because commits could wait forever. The result is "" if no name remains.
func otherStandbys(slotName string, server *slot.Server, db database) (others string, lowered bool) {
	setting := server.SynchronousNames
	var head, tail string // around the list, as in ANY 1 (a, b)
	if at := strings.IndexByte(setting, '('); at >= 0 {
		head, tail = setting[:at+1], ")"
		setting = strings.TrimSuffix(strings.TrimSpace(setting[at+1:]), ")")
	}

	app := slot.AppName(slotName)
	var names []string
	for name := range strings.SplitSeq(setting, ",") {
		name = strings.TrimSpace(name)
		if name != "" && !slot.MatchesSynchronous(name, app) {
			names = append(names, name)
		}
	}
	if strings.Contains(setting, "*") {
		for _, s := range db.standbys {
			if !slot.MatchesSynchronous(strings.Join(names, ","), s) {
				names = append(names, pgquote.Ident(s))
			}
		}
	}

	if len(names) == 0 {
		return "", false
	}
	number := strings.TrimFunc(head, func(r rune) bool { return r < '0' || r > '9' })
	if n, err := strconv.Atoi(number); err == nil && n > len(names) {
		head, lowered = strings.Replace(head, number, strconv.Itoa(len(names)), 1), true
	}
	return head + strings.Join(names, ", ") + tail, lowered
}

// keptAtLeast is the smallest max_slot_wal_keep_size that causes no warning. Less WAL than that can be written within minutes.
const keptAtLeast = 1 << 30

func checkKeepSize(_ context.Context, f *Facts) []Finding {
	mebibytes, err := strconv.ParseInt(f.database.settings["max_slot_wal_keep_size"], 10, 64)
	if err != nil {
		return one(couldNotCheck("max_slot_wal_keep_size", err))
	}

	size := mebibytes << 20
	unlimited := mebibytes < 0
	walLimit := f.config.Monitor.WALLimit
	fix := []Step{step(Do, "choose a size that holds at least two days of WAL and is less than the free disk space")}
	fix = append(fix, f.setting("max_slot_wal_keep_size", "10GB", false)...)

	switch {
	case unlimited && walLimit > 0:
		return one(ok("unlimited; monitor.wal_limit is %s", units.Size(walLimit)))
	case unlimited && f.provider == "azure":
		return one(found(Warn, "max_slot_wal_keep_size is unlimited, and this service does not allow changing it", step(Config, "monitor.wal_limit: 10GiB")))
	case unlimited:
		return one(found(Warn, "max_slot_wal_keep_size is unlimited; an inactive slot can fill the disk", fix...))
	case size < keptAtLeast:
		finding := found(Warn, fmt.Sprintf("%s: the slot is lost once it retains more WAL than this", units.Size(size)), fix...)
		finding.Why = "a short outage of the bridge can reach this limit, and the source then needs a recovery"
		return one(finding)
	}
	return one(ok("%s", units.Size(size)))
}

func checkSenderTimeout(_ context.Context, f *Facts) []Finding {
	ms, err := strconv.ParseInt(f.database.settings["wal_sender_timeout"], 10, 64)
	if err != nil {
		return one(couldNotCheck("wal_sender_timeout", err))
	}

	timeout := time.Duration(ms) * time.Millisecond
	fix := f.setting("wal_sender_timeout", "60s", false)
	switch {
	case timeout == 0:
		return one(found(Warn, "0: the server never notices that a bridge's machine has failed, so no other bridge can take over the slot", fix...))
	case timeout > 5*time.Minute:
		return one(found(Warn, fmt.Sprintf("%s: after a bridge's machine fails, no other bridge can take over the slot for this long", timeout), fix...))
	case timeout < 3*time.Second:
		return one(found(Warn, fmt.Sprintf("%s: a short network interruption ends the replication connection", timeout), fix...))
	}
	return one(ok("%s", timeout))
}

func checkPlugins(_ context.Context, f *Facts) []Finding {
	list, known := f.database.settings["output_plugin_libraries"]
	if !known && f.databaseErr != nil {
		return one(couldNotCheck("output_plugin_libraries", f.databaseErr))
	}
	if !known {
		return one(ok("not restricted by this release"))
	}

	var names []string
	for name := range strings.SplitSeq(list, ",") {
		names = append(names, strings.Trim(strings.TrimSpace(name), `"'`))
	}
	if slices.Contains(names, slot.Plugin) {
		return one(ok("%s", list))
	}

	names = append(names, slot.Plugin)
	names = slices.DeleteFunc(names, func(n string) bool { return n == "" })
	fix := []Step{step(SQL, "ALTER SYSTEM SET output_plugin_libraries = %s", strings.Join(names, ", ")), reload()}
	if f.provider != selfHosted {
		fix = f.setting("output_plugin_libraries", strings.Join(names, ", "), false)
	}
	return one(found(Fail, fmt.Sprintf("%q does not include %s", list, slot.Plugin), fix...))
}

func checkIdleTimeout(_ context.Context, f *Facts) []Finding {
	value, known := f.database.settings["idle_replication_slot_timeout"]
	switch {
	case !known && f.databaseErr != nil:
		return one(couldNotCheck("idle_replication_slot_timeout", f.databaseErr))
	case !known:
		return one(ok("PostgreSQL has no such limit before version 18"))
	case value == "0":
		return one(ok("off"))
	}
	return one(found(Warn, fmt.Sprintf("a slot is lost when it is inactive for %s seconds", value), f.setting("idle_replication_slot_timeout", "0", false)...))
}

// checkStandbys looks for a slot of the same name on the standbys in postgres.url. Such a slot makes the settings on the primary look
// wrong, so they are checked only if there is none.
func checkStandbys(ctx context.Context, f *Facts) (all []Finding) {
	slots, errs := slotmonitor.StandbySlots(ctx, f.sql, f.slot.Slot)
	for _, s := range slots {
		finding := found(Warn, s.String(), step(Do, "%s", s.Advice())) // not of kind SQL, which is for the primary
		finding.Why = "WAL piles up on that standby, and after its promotion the bridge would find an outdated slot"
		all = append(all, finding)
	}
	if len(slots) == 0 {
		all = checkFailover(ctx, f)
	}
	for _, err := range errs {
		all = append(all, couldNotCheck("whether a standby has a slot "+f.slot.Slot+" of its own", err))
	}
	return all
}

// checkFailover checks, if standbys exist, that the slot would survive a failover and that the bridge cannot be ahead
// of the promoted standby. Even without standbys, it warns of an inactive slot in synchronized_standby_slots. Only the first problem is reported.
func checkFailover(_ context.Context, f *Facts) []Finding {
	if f.databaseErr != nil {
		return one(couldNotCheck("the standbys", f.databaseErr))
	}

	const guide = "docs/recovery.md#a-failover-left-the-slot-behind"
	ours := f.database.slot(f.slot.Slot)
	names := f.database.settings["synchronized_standby_slots"]
	if names != "" && (ours == nil || ours.Failover) {
		if active, missing := splitActive(f.database, names); len(missing) > 0 {
			return one(found(Warn, fmt.Sprintf("synchronized_standby_slots names %s, which is not active: until it is, slots with failover do not advance", strings.Join(missing, ", ")),
				f.setting("synchronized_standby_slots", strings.Join(active, ", "), false)...))
		}
	}

	standbys := strings.Join(f.database.standbys, ", ")
	switch {
	case len(f.database.standbys) == 0:
		return one(ok("no physical standby is connected"))
	case f.database.patroni && (ours == nil || !ours.Failover):
		return one(ok("Patroni copies the slots that it lists (postgres-patroni)"))
	case f.server.Version < 170000:
		return one(ok("before PostgreSQL 17 a promoted standby has no slot: see %s", guide))
	case ours == nil:
		return one(ok("the slot will be created with slot.failover: %s", f.config.Slot.Failover))
	case !ours.Failover:
		return one(found(Warn, fmt.Sprintf("standbys are connected (%s), but slot %s is not synchronized to them", standbys, f.slot.Slot),
			step(Do, "stop the bridge, then run on a replication connection").withSQL("ALTER_REPLICATION_SLOT "+f.slot.Slot+" (FAILOVER true)")))
	case !f.database.slotsync:
		return one(found(Warn, fmt.Sprintf("standbys are connected (%s), but none synchronizes slots: a promoted one would have no slot", standbys),
			step(Do, "on the standby that would be promoted, set sync_replication_slots = on, hot_standby_feedback = on, primary_slot_name, and a dbname in primary_conninfo"),
			step(Do, "list the standbys in postgres.url too: doctor then finds a slot of the same name that a former primary has kept, which prevents the copy")))
	case names == "":
		return one(found(Warn, "synchronized_standby_slots is empty: a promoted standby may lack published events",
			step(Do, "set synchronized_standby_slots to the physical slot of the standby that would be promoted: the bridge's slot then waits for that standby, even while it is down")))
	}
	return one(ok("the slot is synchronized, and waits for %s", names))
}

// splitActive divides a comma-separated list of slots into the active ones, and those that are inactive or do not exist.
func splitActive(db database, names string) (active, missing []string) {
	for name := range strings.SplitSeq(names, ",") {
		name = strings.Trim(strings.TrimSpace(name), `"`)
		if s := db.slot(name); s == nil || !s.Active {
			missing = append(missing, name)
		} else {
			active = append(active, name)
		}
	}
	return active, missing
}
