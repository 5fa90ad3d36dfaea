package incident

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Joined returns the plan for a person: its incidents and steps say once what is the same for many tables. Caveats does that for its costs.
func (p *Plan) Joined(s *State, names *units.Tables) *Plan {
	joined := *p
	joined.Happened = slices.DeleteFunc(slices.Clone(p.Happened), func(i Incident) bool { return i.Kind == TableUnpublished })
	joined.Steps = slices.DeleteFunc(slices.Clone(p.Steps), func(step Step) bool { return step.Action == FixTable })

	trouble := func(t Table) [3]string { return [3]string{t.Problem, t.Fix, t.SQL} }
	for _, alike := range units.Group(s.suspendedTables(), trouble) {
		joined.fixTables(alike, names)
	}

	if each, total := countsToPublish(s); len(each) > 2 {
		for i := range joined.Steps {
			step := &joined.Steps[i]
			step.What = strings.Replace(step.What, rowsToPublish(s), fmt.Sprintf("%s (%d in all)", lackingRows, total), 1)
		}
	}
	return &joined
}
