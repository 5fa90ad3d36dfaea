package condition

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	endTransaction = "let that transaction finish, or roll it back with SELECT pg_terminate_backend(pid)"
	startStandby   = "start the synchronous standby, or remove it from synchronous_standby_names"
	catchUp        = "let the bridge catch up; if the number of unpublished rows does not fall, look for warnings in its log"
	askActive      = "a standby has answered; to learn more, give the address of the active bridge with --bridge"
	restartNATS    = "check that NATS is running, and that the bridge can reach it. The bridge then goes on by itself"
	endLookupLock  = "let the transaction that holds the lock finish, or end it with SELECT pg_terminate_backend(pid)"
	endCopyWait    = "end the cause that is shown; the snapshot then goes on by itself"
	createConsumer = "create a consumer for the subject that is shown, with nats consumer add"
	stopRival      = "stop the other environment's bridge, or correct its configuration"
	asShown        = "take the step that is shown"
	checkStream    = "the bridge goes on by itself; if this lasts, check in NATS that the stream exists, has a leader (which needs a quorum of servers) and accepts the bridge's messages, " +
		"and that the disk is not full"

	// Neither a cluster without a quorum nor a server with a full disk answers writes, and tidegate doctor writes nothing.
	checkNATSWrites = "read the log of nats-server, which does not answer writes. A cluster needs a quorum, so start the servers that are down. " +
		"If the log says that a disk is full, make room and restart that server"
)

// causeSteps say what ends each cause of retained WAL. Causes that always have a finding of their own are not listed, and neither is
// another slot, which does not hold this one back.
var causeSteps = map[slotmonitor.Kind]string{
	slotmonitor.CauseCommitWaits: startStandby,
	slotmonitor.CauseNoSession:   "look in the bridge's log for why it does not read the slot",
	slotmonitor.CauseCreation:    endTransaction,
	slotmonitor.CauseSyncSlots:   "let the standby catch up, starting it if it is down, or remove its slot from synchronized_standby_slots",
	slotmonitor.CausePaused:      catchUp,
	slotmonitor.CauseSlow:        catchUp,
	slotmonitor.CauseHuge:        "wait until PostgreSQL has decoded the transaction; a restart of the bridge makes it begin again",
	slotmonitor.CausePrepared:    "end that prepared transaction with COMMIT PREPARED or ROLLBACK PREPARED",
	slotmonitor.CauseTransaction: endTransaction,
}

// stepAgainst returns what ends a cause, or "".
func stepAgainst(c slotmonitor.Cause) string {
	if c.PID == 0 {
		return causeSteps[c.Kind]
	}
	return fmt.Sprintf("if that transaction is still open, have it finished, or roll it back with SELECT pg_terminate_backend(%d)", c.PID)
}

// adviseOnSymptoms gives retained WAL and an old backlog the step against their cause, whose own finding may be less urgent.
// It overwrites their Hint in all. The kinds that stop the bridge are listed by precedence.
func (f *Facts) adviseOnSymptoms(all []Finding) {
	stopped := firstOf(all, SlotUndecodable, Drift, NoBridge, BridgeWithoutNATS, NoJetStream, NotStored, Problem)
	for i := range all {
		switch found := &all[i]; {
		case !found.symptom:
		case stopped.Next() != "":
			found.Hint, found.chatStep = stopped.Next(), stopped.chatStep
		case f.Slot != nil:
			found.Hint = stepForRetainedWAL(f.Slot, all)
		default:
			found.Hint = cmp.Or(firstOf(all, RowsWait, Parked).Next(), catchUp)
		}
	}
}

// firstOf returns the finding of the first of the kinds that has one, or an empty finding.
func firstOf(all []Finding, kinds ...Kind) *Finding {
	for _, kind := range kinds {
		i := slices.IndexFunc(all, func(found Finding) bool { return found.Kind == kind })
		if i >= 0 {
			return &all[i]
		}
	}
	return &Finding{}
}

// stepForRetainedWAL returns the step for a slot that is behind, although no bridge is known to have stopped.
func stepForRetainedWAL(r *slotmonitor.Report, all []Finding) string {
	for _, c := range r.Causes {
		if step := stepAgainst(c); step != "" {
			return step
		}
	}

	if step := firstOf(all, BridgeUnreachable, RowsWait).Next(); step != "" {
		return step
	}
	if r.LimitFrom == "" {
		return "check the free space on the disk of PostgreSQL, and " + catchUp + ". monitor.wal_limit sets the size from which WAL raises an alert"
	}
	return "check the free space on the disk of PostgreSQL. If there is enough, raise " + r.LimitFrom + " so that the bridge has time to catch up"
}

// isFailedWrite reports whether a problem is a record that could not be written to NATS, or a session that NATS has left without an answer.
func isFailedWrite(p health.Problem) bool {
	if p.What == health.ProblemSession { // A poller writes a record before it publishes.
		return slices.Contains([]string{publish.ReasonTimeout, publish.ReasonNoResponders, publish.ReasonUnavailable, publish.ReasonDisconnected}, p.Cause)
	}
	return p.What == health.ProblemCheckpoint
}

// stepByCause returns the step for a problem whose name does not decide it, or "".
func stepByCause(p health.Problem) string {
	name, concerns := nameOf(p)
	switch {
	case name == health.ProblemLookup && p.Cause == health.CauseCommitWaits:
		return startStandby
	case name == health.ProblemLookup && p.Cause == health.CausePostgresLock:
		return endLookupLock
	case isFailedWrite(p):
		return checkNATSWrites
	case name == health.ProblemMapping && concerns != "": // Only polling names a table: its instances disagree.
		return "give all instances the same configuration of this outbox, and restart those that you changed"
	}
	return ""
}
