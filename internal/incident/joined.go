package incident

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Joined returns the plan for a person: its incidents and steps say once what is the same for many tables. Caveats does that for its costs.
func (p *Plan) Joined(s *State, names *units.Tables) *Plan {
	if s.Unused { // its plan is empty, whatever its tables lack
		return p
	}

	joined := *p
	joined.Happened = slices.DeleteFunc(slices.Clone(p.Happened), func(i Incident) bool { return i.Kind == TableUnpublished })
	joined.Steps = slices.DeleteFunc(slices.Clone(p.Steps), func(step Step) bool { return step.Action == FixTable })

	trouble := func(t Table) [3]string { return [3]string{t.Problem, t.Fix, t.SQL} }
	for _, alike := range units.Group(s.suspendedTables(), trouble) {
		joined.fixTables(alike, names)
	}

	for i, step := range joined.Steps {
		joined.Steps[i].What = cmp.Or(step.summed, step.What)
	}
	return &joined
}
