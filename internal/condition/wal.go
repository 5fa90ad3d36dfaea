package condition

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

const (
	// walWithoutLimit is the retained WAL that is critical if the size of the disk is unknown. monitor.wal_limit replaces it.
	walWithoutLimit = 10 << 30
	// StalledBytes and stalledAfter are those of TidegateSlotStalled.
	StalledBytes = 128 << 20
	stalledAfter = 30 * time.Minute
)

// OtherWAL returns the findings about WAL that another slot or the archiver retains.
func OtherWAL(server *slotmonitor.Server, limits slotmonitor.Limits) []Finding {
	f := &Facts{Server: server, Limits: limits}
	return slices.Concat(f.largeSlots(), f.otherSlots(), f.stalledSlots(), f.archiver())
}

// RoomMisleads reports whether the room that is left to a slot would reassure falsely, because others fill the disk.
func RoomMisleads(slot *slotmonitor.Report, server *slotmonitor.Server, limits slotmonitor.Limits) bool {
	isNearLimit := float64(slot.Used) >= limits.Warn.Used
	return !isNearLimit && len(OtherWAL(server, limits)) > 0
}

// others returns the slots that are not the source's.
func (f *Facts) others() (all []*slotmonitor.Report) {
	for i := range cmp.Or(f.Server, &slotmonitor.Server{}).OtherSlots {
		all = append(all, &f.Server.OtherSlots[i])
	}
	return all
}

// retaining returns all slots of the server that retain WAL.
func (f *Facts) retaining() []*slotmonitor.Report {
	return slices.DeleteFunc(slices.Insert(f.others(), 0, f.Slot), func(r *slotmonitor.Report) bool {
		return r == nil || !r.Exists || r.Level == slotmonitor.Lost
	})
}

// largeSlots finds the slots that endanger a disk of unknown size.
func (f *Facts) largeSlots() (all []Finding) {
	for _, r := range f.retaining() {
		if isLarge(r) {
			found := f.aboutSlot(r, ", and no limit protects the disk of PostgreSQL")
			found.forecast = true
			all = append(all, found)
		}
	}
	return all
}

func isLarge(r *slotmonitor.Report) bool { return !r.Limit.Known() && r.Retained > walWithoutLimit }

// otherSlots finds the slots of others that approach the limit.
func (f *Facts) otherSlots() (all []Finding) {
	for _, r := range f.retaining() {
		level, reasons := f.levelOfWAL(r)
		if r != f.Slot && level != slotmonitor.OK {
			found := f.aboutSlot(r, ": "+strings.Join(reasons, "; "))
			found.grave, found.forecast = level.Bad(), !isCriticalNow(onlyWAL(f.Limits), r)
			all = append(all, found)
		}
	}
	return all
}

// stalledSlots finds the slots that do not move, and have no other finding yet.
func (f *Facts) stalledSlots() (all []Finding) {
	for _, r := range f.retaining() {
		level, _ := f.levelOfWAL(r)
		if r == f.Slot {
			level = r.Level
		}
		isStalled := r.Stalled.Duration() >= stalledAfter && r.Retained > StalledBytes
		if isStalled && level == slotmonitor.OK && !isLarge(r) {
			all = append(all, f.aboutSlot(r, ", and has released none for "+r.Stalled.Span("")))
		}
	}
	return all
}

// lostSlots finds the slots of others that PostgreSQL has invalidated.
func (f *Facts) lostSlots() (all []Finding) {
	for _, r := range f.others() {
		if r.Level == slotmonitor.Lost {
			all = append(all, warning(r.Slot, "slot "+r.Slot+" of another program is lost: it retains no WAL any more, and its reader cannot continue",
				"tell its owner, who has to set its reader up again, and to drop the lost slot"))
		}
	}
	return all
}

func (f *Facts) archiver() []Finding {
	if f.Server == nil || f.Server.Archiver == nil {
		return nil
	}
	return []Finding{warning("server", "the archiver of PostgreSQL fails, and retains "+units.Size(f.Server.Archiver.Retained)+" of WAL, which no limit bounds",
		"read in the log of PostgreSQL why archiving fails, and correct that. If the log has no error, archive_command hangs or is empty. "+
			"On a managed database, tell the provider. Delete no WAL by hand")}
}

// levelOfWAL judges a slot only by its WAL. If the report's own level is ok, its forecast does not count yet.
func (f *Facts) levelOfWAL(r *slotmonitor.Report) (slotmonitor.Level, []string) {
	return onlyWAL(f.Limits).Judge(r, r.Level != slotmonitor.OK && r.Forecast().Known())
}

// onlyWAL returns the limits without those for old rows and an absent reader.
func onlyWAL(l slotmonitor.Limits) slotmonitor.Limits {
	l.Warn.Age = 0
	l.Critical.Age = 0
	l.Critical.Inactive = 0
	return l
}

// isCriticalNow reports whether a slot is critical without its forecast.
func isCriticalNow(limits slotmonitor.Limits, r *slotmonitor.Report) bool {
	level, _ := limits.Judge(r, false)
	return level.Bad()
}
