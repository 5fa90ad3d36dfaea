package monitor

import (
	"fmt"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

const (
	// walWithoutLimit is the retained WAL that is critical if the size of the disk is unknown. monitor.wal_limit replaces it.
	walWithoutLimit = 10 << 30
	// burstMayTake is how long a forecast or that size may be critical before it counts, as during a bulk import.
	burstMayTake = 3 * time.Minute
)

// retainedWAL returns what the level of the source's slot leaves out: its size without a limit, and all other slots.
func (j *Judge) retainedWAL(slots []slotmonitor.Report) (all []alert.Finding) {
	for i := range slots {
		r := &slots[i]
		if !r.Exists || r.Level == slotmonitor.Lost { // It retains nothing.
			continue
		}

		found := alert.Finding{Key: "slot " + r.Slot, Title: fmt.Sprintf("Slot %s retains %s of WAL", r.Slot, units.Size(r.Retained))}
		switch {
		case j.lasts("size of "+r.Slot, !r.Limit.Known() && r.Retained > walWithoutLimit, burstMayTake):
			found.Level = alert.Critical
			found.Title += ", and no limit protects the disk of PostgreSQL"
			found.Next = "tidegate monitor --once shows the cause. If the disk has room for more, set monitor.wal_limit"
		case r.Own:
			continue
		default:
			limits := j.limits
			limits.Critical.Inactive = 0 // That only concerns the slot's owner.
			level, reasons := limits.Judge(r, r.Level != slotmonitor.OK)
			if level == slotmonitor.OK {
				continue
			}
			found.Level = levelOf(j.isCriticalSlot(r, level, limits))
			found.Title += ": " + strings.Join(reasons, "; ")
		}

		if !r.Own {
			found.Next = "this slot is not ours, so find its owner: tidegate monitor --once shows its type and its reader"
		}
		all = append(all, found)
	}
	return all
}

// isCriticalSlot reports whether the level of a slot is critical, and not only because of a forecast that is new.
func (j *Judge) isCriticalSlot(r *slotmonitor.Report, level slotmonitor.Level, limits slotmonitor.Limits) bool {
	withoutForecast, _ := limits.Judge(r, false)
	return j.lasts("level of "+r.Slot, level.Bad(), burstMayTake) || withoutForecast.Bad()
}
