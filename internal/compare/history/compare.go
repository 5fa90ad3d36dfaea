package history

import (
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Compare returns an error if the checkpoint and the server do not belong to one history. It is called on every connect, because
// a standby may have been promoted in a failover, or a backup restored, while this process was running.
// cp must not be nil.
func Compare(cp *publish.Checkpoint, s *Server) error {
	switch Relate(cp, s) {
	case Same, Renamed:
	case OtherSlot, OtherDatabase, Unnamed:
		return OfAnother(cp, s.Identity)
	case Diverged:
		return s.Diverged(cp)
	case SlotAhead:
		return &exitcode.Error{
			Code: exitcode.NATS,
			Err: fmt.Errorf("compare checkpoint of source %q: it ends at %s (%s), but the slot was confirmed up to %s: NATS has lost what it acknowledged between the two",
				cp.Source, cp.Confirmable, cp.CommittedAt.UTC().Format(time.RFC3339), s.Confirmed),
			Hint: incident.SlotAhead.Advice() + ". Was NATS restored from a backup, or the slot advanced by hand?",
		}
	}
	return nil
}

// OfAnother returns the error for a checkpoint that belongs to another database or slot.
func OfAnother(cp *publish.Checkpoint, here publish.Identity) error {
	hint := "if this is another database, such as a copy of production, set another source.name. " +
		"If it has replaced the other, as after an upgrade, " + incident.OtherDatabase.Advice()
	if cp.Identity.SystemID == here.SystemID && cp.Identity.Database == here.Database {
		hint = "the database seems to have been dropped and created again. If its events matter, " + incident.Command + " shows what can be restored" +
			incident.AfterReset + ". If this is a copy of production, set another source.name"
	}
	if former := cp.Identity.Slot; cp.Identity.SameDatabase(here) && former != here.Slot {
		hint = fmt.Sprintf("to go on with the former slot, set slot.name: %[1]s. To replace it, run %[2]s, and then drop slot %[1]s. "+
			"If this is a second environment, set another source.name", former, incident.Command)
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err: fmt.Errorf("compare checkpoint of source %q: it belongs to %s, this is %s",
			cp.Source, cp.Identity, here),
		Hint: hint,
	}
}
