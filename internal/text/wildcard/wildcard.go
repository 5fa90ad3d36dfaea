// Package wildcard compares patterns of NATS subjects. The token * matches one token, and a final > matches one or more.
package wildcard

import (
	"slices"
	"strings"
)

// Matches reports whether pattern matches the subject of a message. There, * and > are tokens like any other.
func Matches(pattern, subject string) bool { return match(pattern, subject, false) }

// Covers reports whether pattern matches every subject that the pattern s matches.
func Covers(pattern, s string) bool { return match(pattern, s, true) }

// match is Covers if isPattern is set, and Matches otherwise. They differ only for a > in s, which in a pattern is covered only by another >.
func match(pattern, s string, isPattern bool) bool {
	for {
		want, patternRest, patternContinues := strings.Cut(pattern, ".")
		token, rest, continues := strings.Cut(s, ".")
		if want == ">" {
			return true
		}
		if isPattern && token == ">" {
			return false
		}
		if want != "*" && want != token {
			return false
		}
		if !patternContinues || !continues {
			return patternContinues == continues
		}
		pattern, s = patternRest, rest
	}
}

// AnyCovers reports whether one of the patterns covers s.
func AnyCovers(patterns []string, s string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return Covers(pattern, s) })
}

// Overlap reports whether some subject matches both a and b. Unlike Intersect, it allocates nothing.
func Overlap(a, b string) bool {
	for {
		x, aRest, aContinues := strings.Cut(a, ".")
		y, bRest, bContinues := strings.Cut(b, ".")
		switch {
		case x == ">" || y == ">":
			return true
		case x != y && x != "*" && y != "*":
			return false
		case !aContinues || !bContinues:
			return aContinues == bContinues
		}
		a, b = aRest, bRest
	}
}

// Intersect returns the pattern of the subjects that match both a and b, or "" if there are none. For a.* and *.b, it is a.b.
func Intersect(a, b string) string {
	as, bs := strings.Split(a, "."), strings.Split(b, ".")
	for i := range min(len(as), len(bs)) {
		switch {
		case bs[i] == ">":
			return strings.Join(as, ".")
		case as[i] == ">":
			return strings.Join(append(as[:i], bs[i:]...), ".")
		case as[i] == "*":
			as[i] = bs[i]
		case bs[i] != "*" && as[i] != bs[i]:
			return ""
		}
	}

	if len(as) != len(bs) {
		return ""
	}
	return strings.Join(as, ".")
}

// Join returns the narrowest pattern that covers both a and b, provided that they overlap. For a.* and *.b, it is *.*.
func Join(a, b string) (joint string, overlap bool) {
	if Intersect(a, b) == "" {
		return "", false
	}

	as, bs := strings.Split(a, "."), strings.Split(b, ".")
	for i := range as {
		if as[i] == ">" || bs[i] == ">" {
			return strings.Join(append(as[:i], ">"), "."), true
		}
		if as[i] != bs[i] {
			as[i] = "*"
		}
	}
	return strings.Join(as, "."), true
}
