package event

import (
	"slices"
	"strings"
)

// IntersectSubjects returns the NATS patterns that match exactly the subjects that both a pattern of as and one of bs match.
func IntersectSubjects(as, bs []string) (both []string) {
	for _, a := range as {
		for _, b := range bs {
			tokens := meet(strings.Split(a, "."), strings.Split(b, "."))
			p := strings.Join(tokens, ".")
			if p != "" && !slices.Contains(both, p) {
				both = append(both, p)
			}
		}
	}
	return both
}

// meet returns the tokens of the intersection of two patterns, nil if it is empty. It overwrites a.
func meet(a, b []string) []string {
	for i := range min(len(a), len(b)) {
		switch {
		case b[i] == ">":
			return a
		case a[i] == ">":
			return append(a[:i], b[i:]...)
		case a[i] == "*":
			a[i] = b[i]
		case b[i] != "*" && a[i] != b[i]:
			return nil
		}
	}
	if len(a) != len(b) {
		return nil
	}
	return a
}
