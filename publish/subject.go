package publish

import (
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// widen adds subjects to list. Overlapping ones are replaced by one that covers them, because a stream refuses overlaps.
func widen(list []string, subjects ...string) []string {
	for _, subject := range subjects {
		if wildcard.AnyCovers(list, subject) {
			continue
		}
		var apart []string
		for i := 0; i < len(list); i++ {
			if joint, overlap := wildcard.Join(list[i], subject); !overlap {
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
