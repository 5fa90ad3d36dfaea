package condition

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// Judge returns what is wrong, in the order of All. A finding about the slot may have the level ok.
func Judge(f *Facts) (all []Finding) {
	for _, c := range All {
		if c.find == nil || (c.onlyWatched && !f.watched) {
			continue
		}
		for _, found := range c.find(f) {
			found.Kind = cmp.Or(found.Kind, c.Kind)
			found.condition = &All[slices.IndexFunc(All, func(c Condition) bool { return c.Kind == found.Kind })]
			all = append(all, found)
		}
	}
	f.adviseOnSymptoms(all)
	return all
}

// ByUrgency returns the findings that a person should read, the worst first. Those that only follow from another are left out.
func ByUrgency(f *Facts) []Finding {
	all := Judge(f)
	present := map[Kind]bool{}
	for i := range all {
		present[all[i].Kind] = true
		all[i].Why = screen.Cause(all[i].Why)
	}

	all = slices.DeleteFunc(all, func(found Finding) bool { return present[found.condition.explainedBy] })
	all = slices.CompactFunc(all, saysTheSame)
	slices.SortStableFunc(all, func(a, b Finding) int { return cmp.Compare(urgency(b), urgency(a)) })
	return all
}

// BySeverity is ByUrgency for the console: the grave findings come first.
func BySeverity(f *Facts) []Finding {
	var grave, others []Finding
	for _, found := range ByUrgency(f) {
		if found.IsGrave() {
			grave = append(grave, found)
		} else if found.Level != slotmonitor.OK {
			others = append(others, found)
		}
	}
	return slices.Concat(grave, others)
}

// Shown returns the findings that the console lists.
func Shown(f *Facts) []Finding {
	return slices.DeleteFunc(BySeverity(f), func(found Finding) bool { return found.condition.hiddenIf != nil && found.condition.hiddenIf(f) })
}

// saysTheSame reports whether two findings name the same fault of NATS.
func saysTheSame(a, b Finding) bool {
	bothFull := a.full && b.full
	sameFault := a.natsFault != "" && a.natsFault == b.natsFault && a.Kind == b.Kind
	return bothFull || sameFault
}

// urgency ranks a finding by its level. Within a level, one that explains others ranks higher.
func urgency(found Finding) int {
	rank := 2 * slices.Index(slotmonitor.Levels(), found.Level)
	if found.condition.explains || found.namesServer {
		rank++
	}
	return rank
}
