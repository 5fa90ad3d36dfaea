package condition

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Watch turns a series of checks into the findings of an alert. Its zero value has seen no check. It is not safe for concurrent use.
type Watch struct {
	// facts and alarms are those of the last check.
	facts  *Facts
	alarms []alarm

	bridgeHasAnswered, slotHasExisted bool
	oldestRow                         oldestRow
	progress                          progress
	// intact has the other slots that were seen before they were lost.
	intact map[string]bool
	// onlyParked is the number of parked rows, while nothing shows that events are stored again. Otherwise it is 0.
	onlyParked int
}

// alarm is a finding with its history, and what an alert says of it.
type alarm struct {
	alert.Finding
	found Finding
	// It has been found from began to seenAt, and has been grave from graveSince on.
	began, seenAt, graveSince time.Time
	// sight is how well the last check that has found it could see it.
	sight sight
	// quiet keeps it out of the alert, and first puts it at the top.
	quiet, first bool
}

// Check returns what is wrong, the most important first. judged is false while the first start of a bridge is still awaited. The caller must then not
// report the empty result as healthy.
func (w *Watch) Check(f Facts) (all []alert.Finding, judged bool) {
	w.observe(&f)

	before := w.alarms
	w.alarms = nil
	for _, found := range ByUrgency(&f) {
		w.alarms = append(w.alarms, w.raise(found, before))
	}
	for _, a := range before {
		if indexOf(w.alarms, a.found.key()) < 0 && a.found.condition.sightOf(&f) < a.sight {
			a.quiet = a.quiet || !a.hasLasted()
			w.alarms = append(w.alarms, a)
		}
	}

	for _, a := range w.alarms {
		switch {
		case a.quiet:
		case a.seenAt.Before(f.Now):
			all = append(all, a.unconfirmed())
		case a.first:
			all = slices.Insert(all, 0, a.Finding)
		default:
			all = append(all, a.Finding)
		}
	}
	awaitsSlot := f.Slot != nil && !f.Slot.Exists && !w.bridgeHasAnswered
	return all, len(all) > 0 || !awaitsSlot
}

// observe remembers what a check has seen, and adds to its facts what earlier ones have. The monitor reads no NATS, so a slot that it has once
// seen stands in for the checkpoint.
func (w *Watch) observe(f *Facts) {
	w.facts = f
	w.bridgeHasAnswered = w.bridgeHasAnswered || f.Bridge != nil
	w.slotHasExisted = w.slotHasExisted || (f.Slot != nil && f.Slot.Exists)
	w.progress.observe(f)
	w.observeOtherSlots()
	w.observeParking()

	f.watched = true
	f.HasCheckpoint = w.slotHasExisted
	if f.Bridge == nil {
		f.Backlog = w.oldestRow.asWatched(f.Backlog, f.Now)
	}
}

func (w *Watch) observeOtherSlots() {
	if byPrimary(w.facts) != whole {
		return
	}
	intact := map[string]bool{}
	for _, r := range w.facts.others() {
		intact[r.Slot] = w.intact[r.Slot] || r.Level != slotmonitor.Lost
	}
	w.intact = intact
}

// observeParking remembers that every row is being parked, which a bridge forgets when it restarts.
func (w *Watch) observeParking() {
	switch b := w.facts.Bridge; {
	case byActiveBridge(w.facts) != whole:
	case b.OnlyParking.Duration() >= parkingMayLast:
		w.onlyParked = b.Parked
	case !b.NoneStored || b.Parked < w.onlyParked:
		w.onlyParked = 0
	}
}

// raise returns the alarm for a finding. It continues the times of the alarm that the check before had for it.
func (w *Watch) raise(found Finding, before []alarm) alarm {
	now := w.facts.Now
	a := alarm{found: found, began: now, seenAt: now, graveSince: now, sight: found.condition.sightOf(w.facts)}
	a.Finding = alert.Finding{
		Key: found.key() + found.holder, Since: found.Since,
		Title: cmp.Or(found.chatTitle, found.Title), Next: cmp.Or(found.chatStep, found.Next()),
	}
	a.criticalIf(found.IsGrave())
	a.quiet = found.Level == slotmonitor.OK && !found.IsGrave()

	if i := indexOf(before, a.found.key()); i >= 0 {
		a.began = before[i].began
		if found.IsGrave() && before[i].found.IsGrave() {
			a.graveSince = before[i].graveSince
		}
	}
	if watch := found.condition.watch; watch != nil {
		watch(w, &a)
	}
	return a
}

func (w *Watch) since(t time.Time) time.Duration { return w.facts.Now.Sub(t) }

func indexOf(alarms []alarm, key string) int {
	return slices.IndexFunc(alarms, func(a alarm) bool { return a.found.key() == key })
}

func (a *alarm) criticalIf(critical bool) {
	a.Level = alert.Warning
	if critical {
		a.Level = alert.Critical
	}
}

// hasLasted reports whether an alert may have been posted for it.
func (a *alarm) hasLasted() bool { return a.AtOnce || a.seenAt.Sub(a.began) >= alert.CriticalAfter }

// unconfirmed returns the finding of an alarm that cannot be seen at present.
func (a *alarm) unconfirmed() alert.Finding {
	found := a.Finding
	found.Title = "Last seen at " + a.seenAt.UTC().Format("15:04 UTC") + ", and out of the monitor's sight since: " + found.Title
	found.Next = "run tidegate status beside the active bridge. If it finds nothing, restart the monitor with the addresses of that bridge and of the primary"
	return found
}
