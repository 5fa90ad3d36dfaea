package condition

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// walWithoutLimit is the retained WAL that is critical if the size of the disk is unknown. monitor.wal_limit replaces it.
const walWithoutLimit = 10 << 30

const findOwner = "this slot is not ours, so find its owner: tidegate monitor --once shows its type and its reader"

// retaining returns the slots of the server that retain WAL.
func (f *Facts) retaining() []*slotmonitor.Report {
	all := []*slotmonitor.Report{f.Slot}
	for i := range f.OtherSlots {
		all = append(all, &f.OtherSlots[i])
	}
	return slices.DeleteFunc(all, func(r *slotmonitor.Report) bool { return r == nil || !r.Exists || r.Level == slotmonitor.Lost })
}

// largeSlots finds the slots that endanger a disk of unknown size.
func (f *Facts) largeSlots() (all []Finding) {
	for _, r := range f.retaining() {
		if r.Limit.Known() || !(r.Retained > walWithoutLimit) {
			continue
		}
		step := findOwner
		if r == f.Slot {
			step = "tidegate monitor --once shows the cause. If the disk has room for more, set monitor.wal_limit"
		}
		all = append(all, warning(r.Slot, retains(r)+", and no limit protects the disk of PostgreSQL", step))
	}
	return all
}

// otherSlots finds the slots of others that approach the limit.
func (f *Facts) otherSlots() (all []Finding) {
	limits := f.Limits
	limits.Critical.Inactive = 0 // That only concerns the slot's owner.
	for _, r := range f.retaining() {
		level, reasons := limits.Judge(r, r.Level != slotmonitor.OK)
		if r == f.Slot || level == slotmonitor.OK {
			continue
		}
		found := warning(r.Slot, retains(r)+": "+strings.Join(reasons, "; "), findOwner)
		found.grave, found.forecast = level.Bad(), !isCriticalNow(limits, r)
		all = append(all, found)
	}
	return all
}

func retains(r *slotmonitor.Report) string {
	return fmt.Sprintf("slot %s retains %s of WAL", r.Slot, units.Size(r.Retained))
}

// isCriticalNow reports whether a slot is critical without its forecast.
func isCriticalNow(limits slotmonitor.Limits, r *slotmonitor.Report) bool {
	level, _ := limits.Judge(r, false)
	return level.Bad()
}
