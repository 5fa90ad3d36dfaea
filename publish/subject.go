package publish

import "strings"

// covers reports whether pattern matches every subject that s matches. Both may have wildcards.
func covers(pattern, s string) bool {
	for {
		p, patternRest, patternMore := strings.Cut(pattern, ".")
		t, rest, more := strings.Cut(s, ".")
		if p == ">" {
			return true
		}
		if t == ">" || (p != "*" && p != t) {
			return false
		}
		if !patternMore || !more {
			return patternMore == more
		}
		pattern, s = patternRest, rest
	}
}

func coveredByAny(patterns []string, s string) bool {
	for _, p := range patterns {
		if covers(p, s) {
			return true
		}
	}
	return false
}

// widen adds subjects to list. Overlapping ones are replaced by one that covers them, because a stream refuses overlaps.
func widen(list []string, subjects ...string) []string {
	for _, subject := range subjects {
		if coveredByAny(list, subject) {
			continue
		}
		var apart []string
		for i := 0; i < len(list); i++ {
			if joint, overlap := join(list[i], subject); !overlap {
				apart = append(apart, list[i])
			} else if joint != subject {
				// The wider subject may overlap those that were passed already, so begin again.
				subject = joint
				apart = nil
				i = -1
			}
		}
		list = append(apart, subject)
	}
	return list
}

// join reports whether a subject can match both a and b. If so, joint is the narrowest pattern that covers both.
func join(a, b string) (joint string, overlap bool) {
	as, bs := strings.Split(a, "."), strings.Split(b, ".")
	var tokens []string
	for i := range min(len(as), len(bs)) {
		switch {
		case as[i] == ">" || bs[i] == ">":
			return strings.Join(append(tokens, ">"), "."), true
		case as[i] == bs[i]:
			tokens = append(tokens, as[i])
		case as[i] == "*" || bs[i] == "*":
			tokens = append(tokens, "*")
		default:
			return "", false
		}
	}
	return strings.Join(tokens, "."), len(as) == len(bs)
}

// literal reports whether s can be the subject of a message. It must have no empty token, no token that is a wildcard, and no
// space or control character, which would end a word of the NATS protocol.
func literal(s string) bool {
	start := 0
	for i := 0; i <= len(s); i++ {
		if i < len(s) && s[i] != '.' {
			if s[i] <= ' ' || s[i] == 0x7f {
				return false
			}
			continue
		}
		if token := s[start:i]; token == "" || token == "*" || token == ">" {
			return false
		}
		start = i + 1
	}
	return true
}
