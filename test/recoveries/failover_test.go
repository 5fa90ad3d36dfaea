package recoveries_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// addStandby adds a streaming standby. Bridges that start from now on know both servers.
func (s *system) addStandby() {
	s.holdApplication(func() { s.standby = s.AddStandby(s) })
	s.tell("a standby is added")
}

// prepareFailover adds the standby if it is missing. That is so after another incident, which might have made it useless.
func (s *system) prepareFailover() {
	if s.standby == nil {
		s.stopBridges(syscall.SIGTERM)
		s.addStandby()
		s.resumeSupervision()
	}
}

// failOver promotes the standby, which has everything that was committed.
func failOver(s *system) {
	s.holdApplication(func() {
		testkit.Eventually(s, timeout, func() bool {
			return testkit.Value[bool](s, s.URL, "SELECT EXISTS (SELECT FROM pg_stat_replication WHERE application_name = 'walreceiver' AND state = 'streaming')")
		}, "the standby streams")
		s.PG.Stop(s, testkit.Fast)
		s.standby.Stop(s, testkit.Fast)
		s.formerPrimary = s.PG
		s.handOverSlot()
		s.FailOver(s, s.standby, testkit.Fast)
	})
}

// handOverSlot copies the slot's files to the stopped standby, as Patroni does, or leaves it without a slot.
func (s *system) handOverSlot() {
	s.must(os.RemoveAll(slotFolder(s.standby)))
	if _, err := os.Stat(slotFolder(s.PG)); err != nil || s.leavesSlotBehind() {
		return
	}
	if out, err := exec.CommandContext(s.Context(), "cp", "-a", slotFolder(s.PG), slotFolder(s.standby)).CombinedOutput(); err != nil { // keeps the owner
		s.Fatalf("copy the slot: %v: %s", err, out)
	}
}

func slotFolder(pg *testkit.PG) string { return filepath.Join(pg.DataDir(), "pg_replslot", "tidegate") }

// leavesSlotBehind chooses whether the new server lacks the slot, as backups and most standbys do. It has one if the next incident needs it.
func (s *system) leavesSlotBehind() bool {
	const without = "without the slot"
	return !s.mode.Polls() && s.order[len(s.order)-1].concerns != slot && s.choose(without, "with the slot") == without
}

// restorePostgres goes back to the backup: on a new timeline, or as a snapshot of the disk, which keeps timeline and slot.
func restorePostgres(s *system) {
	const snapshot = "from a snapshot of the disk"
	s.holdApplication(func() {
		began := time.Now() // only commit times show such a restore, and they may be off by a second
		s.PG.Stop(s, testkit.Immediate)
		if s.formerPrimary != nil { // it has the backup
			s.PG = s.formerPrimary
		}
		testkit.Eventually(s, timeout, func() bool { return time.Since(began) > time.Second }, "the restore has taken as long as a real one")
		if s.choose(snapshot, "on a new timeline", "on a new timeline") == snapshot {
			s.PG.Restore(s)
		} else if s.PG.FailOver(s); s.leavesSlotBehind() {
			dropSlot(s)
		}
		if s.formerPrimary != nil {
			s.DetachStandby(s, s.standby)
			testkit.Exec(s, s.URL, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_type = 'physical'")
		}
		s.markRestore()
	})
}
