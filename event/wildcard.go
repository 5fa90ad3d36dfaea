package event

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// IntersectSubjects returns the NATS patterns that match exactly the subjects that both a pattern of as and one of bs match.
func IntersectSubjects(as, bs []string) (both []string) {
	for _, a := range as {
		for _, b := range bs {
			p := wildcard.Intersect(a, b)
			if p != "" && !slices.Contains(both, p) {
				both = append(both, p)
			}
		}
	}
	return both
}
