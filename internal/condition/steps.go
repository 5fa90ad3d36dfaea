package condition

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	endTransaction = "let the transaction that is shown finish, or roll it back with SELECT pg_terminate_backend(pid)"
	startStandby   = "start the synchronous standby, or remove it from synchronous_standby_names"
	catchUp        = "let the bridge catch up; if the number of unpublished rows does not fall, look for warnings in its log"
	askActive      = "a standby has answered; to learn more, give the address of the active bridge with --bridge"
	restartNATS    = "check that NATS is running, and that the bridge can reach it. The bridge then goes on by itself, and loses nothing"
	endLookupWait  = "end what the look-up waits for in PostgreSQL; SELECT pg_terminate_backend(pid) ends a session that holds a lock"
	endCopyWait    = "end the cause that is shown; the copy then goes on by itself"
	createConsumer = "create a consumer for the subject that is shown, with nats consumer add"
	stopRival      = "stop the other environment's bridge, or correct its configuration"
	asShown        = "take the step that is shown"
	checkStream    = "the bridge goes on by itself; if this lasts, check in NATS that the stream exists, has a leader and accepts the bridge's messages, " +
		"and that the disk is not full"

	// A server with a full disk does not answer writes, and tidegate doctor writes nothing.
	checkNATSDisk = "if the log of nats-server says that its disk is full, make room and restart it; otherwise run tidegate doctor"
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
	slotmonitor.CausePrepared:    "end the prepared transaction that is shown, with COMMIT PREPARED or ROLLBACK PREPARED",
	slotmonitor.CauseTransaction: endTransaction,
}

// adviseOnSymptoms gives retained WAL and an old backlog the step against their cause, whose own finding may be less urgent.
// It overwrites their Hint in all. The kinds that stop the bridge are listed by precedence.
func (f *Facts) adviseOnSymptoms(all []Finding) {
	stopped := stepOf(all, SlotUndecodable, Drift, NoBridge, BridgeWithoutNATS, NoJetStream, NotStored, Problem)
	for i := range all {
		found := &all[i]
		if found.Kind != SlotRetains && found.Kind != Backlog {
			continue
		}

		switch {
		case stopped != "":
			found.Hint = stopped
		case found.Kind == SlotRetains:
			found.Hint = stepForRetainedWAL(f.Slot, all)
		default:
			found.Hint = backlogStep(all)
		}
	}
}

// stepOf returns the step for the first of the kinds that has a finding, or "".
func stepOf(all []Finding, kinds ...Kind) string {
	for _, kind := range kinds {
		i := slices.IndexFunc(all, func(found Finding) bool { return found.Kind == kind })
		if i >= 0 {
			return all[i].Next()
		}
	}
	return ""
}

// stepForRetainedWAL returns the step for a slot that is behind, although no bridge is known to have stopped.
func stepForRetainedWAL(r *slotmonitor.Report, all []Finding) string {
	for _, c := range r.Causes {
		step, ok := causeSteps[c.Kind]
		if ok {
			return step
		}
	}

	if step := stepOf(all, BridgeUnreachable, RowsWait); step != "" {
		return step
	}
	if r.LimitFrom == "" {
		return catchUp
	}
	return "let the bridge catch up; if the retained WAL does not fall within a minute, raise " + r.LimitFrom + " as far as the disk has room"
}

// backlogStep returns the step for old rows in a polled outbox, although the bridge runs.
func backlogStep(all []Finding) string {
	return cmp.Or(stepOf(all, RowsWait, Parked), catchUp)
}

// isFailedWrite reports whether a problem is a record that could not be written to NATS.
func isFailedWrite(p health.Problem) bool {
	if p.What == health.ProblemSession {
		return strings.Contains(p.Why, publish.ParkedBucket) // A poller writes there before it publishes.
	}
	return p.What == health.ProblemCheckpoint
}

// stepByCause returns the step for a problem whose name does not decide it, or "".
func stepByCause(p health.Problem) string {
	name, concerns := nameOf(p)
	switch {
	case name == health.ProblemLookup && strings.HasPrefix(p.Why, pinned.CommitWaits):
		return startStandby
	case isFailedWrite(p):
		return checkNATSDisk
	case name == health.ProblemMapping && concerns != "": // Only polling names a table: its instances disagree.
		return "give all instances the same configuration of this outbox, and restart those that you changed"
	}
	return ""
}
