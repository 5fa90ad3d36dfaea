package consumers

import (
	"fmt"
	"slices"
)

// summarize sets the level and the headline of a report whose consumers are judged and sorted.
func (r *Report) summarize() {
	troubled := slices.DeleteFunc(slices.Clone(r.Consumers), func(c *Consumer) bool { return c.Level == OK })
	var unjudged []string
	for _, c := range r.OnlyInNATS {
		if c.Level == Unknown {
			unjudged = append(unjudged, c.Name)
		} else {
			troubled = append(troubled, c)
		}
	}

	switch total := len(r.Consumers) + len(r.OnlyInNATS); {
	case len(troubled) > 0:
		worst := slices.MinFunc(troubled, compareLevels)
		r.Level, r.Summary = worst.Level, worst.Name+": "+worst.Problem
		if len(troubled) > 1 {
			r.Summary += fmt.Sprintf(" (%d of %d consumers need attention)", len(troubled), total)
		} else if total > 1 {
			r.Summary += fmt.Sprintf(" (1 of %d consumers needs attention)", total)
		}
	case len(r.Unseen) > 0:
		r.Level, r.Summary = Unknown, fmt.Sprintf("not all consumers can be seen (%d checked)", len(r.Consumers))
	case total == 0:
		r.Level, r.Summary = Unknown, "no consumer was found"
	case len(r.Consumers) == 0:
		r.Level, r.Summary = Unknown, "no consumer could be checked"
	case len(unjudged) > 0:
		r.Level, r.Summary = OK, fmt.Sprintf("no checked consumer is late or failing (%d of %d checked)", len(r.Consumers), total)
	default:
		r.Level, r.Summary = OK, fmt.Sprintf("no consumer is late or failing (%d checked)", total)
	}

	if len(unjudged) > 0 {
		r.Summary += "; seen only in NATS: " + some(unjudged)
	}
}

// compareLevels puts the worse level first.
func compareLevels(a, b *Consumer) int {
	return slices.Index(Levels(), a.Level) - slices.Index(Levels(), b.Level)
}
