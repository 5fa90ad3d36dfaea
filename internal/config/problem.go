package config

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/hbollon/go-edlib"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
)

// Problem is one thing that is wrong with a configuration. Secrets are masked.
type Problem struct {
	Key    string `json:"key"`    // "" if a whole source cannot be read
	Value  string `json:"value"`  // as given, shortened
	Origin string `json:"origin"` // where the value came from
	Reason string `json:"reason"`
	Hint   string `json:"hint,omitempty"` // how to fix it
}

// String returns key, value, origin and reason on one line, without the hint.
func (p Problem) String() string {
	text := p.Key
	if p.Value != "" {
		text += " = " + p.Value
	}
	if p.Origin != "" {
		text += " (" + p.Origin + ")"
	}
	return strings.TrimPrefix(text, " ") + ": " + p.Reason
}

// Problems is the error for an invalid configuration. It contains everything that is wrong.
type Problems []Problem

// Error returns each problem on a line, followed by how to fix it.
func (ps Problems) Error() string {
	lines := []string{"read configuration: 1 problem"}
	if len(ps) != 1 {
		lines[0] = fmt.Sprintf("read configuration: %d problems", len(ps))
	}
	for _, p := range ps {
		lines = append(lines, "  "+p.String())
		if p.Hint != "" {
			lines = append(lines, "    what to do: "+p.Hint)
		}
	}
	return strings.Join(lines, "\n")
}

// EndsProcessWith returns the exit code for an invalid configuration.
func (Problems) EndsProcessWith() int { return exitcode.Usage }

// problem records that the value of path is wrong. Only the first problem of a path is kept.
func (l *loader) problem(path, reason, hint string) {
	if !l.failed[path] {
		l.addProblem(path, reason, hint)
	}
}

// addProblem records a problem of a path that may already have one.
func (l *loader) addProblem(path, reason, hint string) {
	p := Problem{Key: path, Value: l.maskedValue(path), Origin: l.values[path].origin, Reason: reason + l.variableNote(path), Hint: hint}
	for _, slip := range l.punctuation(path) {
		p.Reason += "; it " + slip.Reason
		p.Hint = slip.Hint + "; otherwise " + p.Hint
	}
	l.problems = append(l.problems, p)
	l.failed[path] = true
}

// maskedValue returns the value of path as a problem shows it.
func (l *loader) maskedValue(path string) string {
	raw := l.values[path].raw
	if raw == nil {
		return ""
	}
	key, isKey := l.keys[withoutIndex(path)]
	if !isKey && l.hasSecrets(path) {
		return mask
	}
	return shorten(maskSecret(key, fmt.Sprint(raw)))
}

// hasSecrets reports whether a group has a secret key. A value in place of the group may then be a secret.
func (l *loader) hasSecrets(group string) bool {
	for path, key := range l.keys {
		if key.Secret && strings.HasPrefix(path, withoutIndex(group)+".") {
			return true
		}
	}
	return false
}

// sourceProblem records that a whole source cannot be read.
func (l *loader) sourceProblem(origin, reason, hint string) {
	l.problems = append(l.problems, Problem{Origin: origin, Reason: reason, Hint: hint})
}

// manyProblems is the number of problems of one kind after which no more are looked for. A hint may search a whole list.
const manyProblems = 100

// toCheck yields the items of a list with their indexes, until checking them has found manyProblems.
func toCheck[T any](l *loader, items []T) iter.Seq2[int, T] {
	return func(yield func(int, T) bool) {
		most := len(l.problems) + manyProblems
		for i, item := range items {
			if len(l.problems) >= most {
				return
			}
			if !yield(i, item) {
				return
			}
		}
	}
}

// unknown records a key or variable that does not exist. note is appended to the hint.
// known are the names to suggest. It records nothing once there are manyProblems of any kind.
func (l *loader) unknown(name, origin string, known []string, note string) {
	if len(l.problems) >= manyProblems {
		return
	}

	hint := "remove it; docs/configuration.md lists every key"
	if near := nearest(withoutIndex(name), known); near != "" {
		hint = "did you mean " + near + "?"
	}
	l.problems = append(l.problems, Problem{Key: name, Origin: origin, Reason: "is not a configuration key", Hint: hint + note})
}

// sorted sorts l.problems into the order of the documentation, and returns them. Those whose path is not in Keys come first, such as those of
// whole sources, groups and unknown keys.
func (l *loader) sorted() Problems {
	places := map[string]int{}
	for i, k := range Keys() {
		places[k.Path] = i + 1
	}
	place := func(p Problem) int { return places[withoutIndex(p.Key)] }
	slices.SortStableFunc(l.problems, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(place(a), place(b)), cmp.Compare(a.Key, b.Key))
	})
	return l.problems
}

// shorten makes a value fit into a line of a message.
func shorten(value string) string { return short.Line(value[:min(len(value), 4<<10)], 80) }

// nearest returns the candidate that word most likely stands for; "" if none is close. They may be paths, variables or values. Close means at
// most one edit, plus one for every three bytes of word. A wrong or missing group counts as two edits. In a tie, the first candidate wins.
func nearest(word string, candidates []string) string {
	const longest = 100 // longer text is not a misspelled key
	if len(word) > longest {
		return ""
	}
	best, bestDistance := "", len(word)/3+2
	for _, c := range candidates {
		if len(c) > 2*longest { // it is not close
			continue
		}
		d := edlib.OSADamerauLevenshteinDistance(word, c)
		if name := edlib.OSADamerauLevenshteinDistance(lastName(word), lastName(c)); name <= len(c)/8 {
			d = min(d, name+2)
		}
		if withoutGroup(c) == word {
			d = min(d, 2)
		}
		if d < bestDistance {
			best, bestDistance = c, d
		}
	}
	return best
}

// withoutGroup returns the name of a variable without its second word. Other names stay as they are.
func withoutGroup(name string) string {
	if words := strings.SplitN(name, "_", 3); len(words) == 3 && words[0] == "TIDEGATE" {
		return words[0] + "_" + words[2]
	}
	return name
}
