package wildcard

import (
	"regexp"
	"strings"
	"testing"
)

// sequences returns all that have up to so many of the tokens, with > only at the end.
func sequences(length int, tokens ...string) (all []string) {
	for _, token := range tokens {
		all = append(all, token)
		if token == ">" || length == 1 {
			continue
		}
		for _, rest := range sequences(length-1, tokens...) {
			all = append(all, token+"."+rest)
		}
	}
	return all
}

// Each pair of short patterns is compared with the subjects that regular expressions select.
func TestPatternsAgreeWithTheirSubjects(t *testing.T) {
	patterns, subjects := sequences(3, "a", "b", "*", ">"), sequences(4, "a", "b", "c", ">")
	asRegexp := strings.NewReplacer(".", `\.`, "*", `[^.]`, ">", ".+")
	matches := map[string]map[string]bool{}
	for _, p := range patterns {
		matches[p] = map[string]bool{}
		re := regexp.MustCompile("^" + asRegexp.Replace(p) + "$")
		for _, s := range subjects {
			matches[p][s] = re.MatchString(s)
			if Matches(p, s) != matches[p][s] {
				t.Errorf("%s matches %s: want %v", p, s, matches[p][s])
			}
		}
	}

	for _, a := range patterns {
		for _, b := range patterns {
			covers, overlap := true, false
			intersection := Intersect(a, b)
			for _, s := range subjects {
				both := matches[a][s] && matches[b][s]
				covers = covers && both == matches[b][s]
				overlap = overlap || both
				if matches[intersection][s] != both {
					t.Fatalf("%s and %s intersect in %q, which is wrong for %s", a, b, intersection, s)
				}
			}
			if Covers(a, b) != covers {
				t.Errorf("%s covers %s: want %v", a, b, covers)
			}

			joint, joined := Join(a, b)
			if joined != overlap {
				t.Errorf("%s overlaps %s: want %v", a, b, overlap)
			}
			for _, wider := range patterns {
				coversBoth := Covers(wider, a) && Covers(wider, b)
				if joined && Covers(wider, joint) != coversBoth {
					t.Errorf("%s and %s join to %s; %s covers both: %v", a, b, joint, wider, coversBoth)
				}
			}
		}
	}
}
