package event

import (
	"strings"
	"testing"
)

func TestIntersectionMatchesWhatBothMatch(t *testing.T) {
	for _, c := range [][3]string{
		{">", "a.> b", "a.> b"},
		{"a.*.c", "a.b.>", "a.b.c"},
		{"*.b.>", "a.*.*.d", "a.b.*.d"},
		{"a.* a.>", "a.b", "a.b"},
		{"a.>", "a", ""},
		{"a.*", "a.b.c", ""},
		{"a.>", "b.>", ""},
	} {
		for i := range 2 {
			if got := strings.Join(IntersectSubjects(strings.Fields(c[i]), strings.Fields(c[1-i])), " "); got != c[2] {
				t.Errorf("%s and %s: %q, want %q", c[i], c[1-i], got, c[2])
			}
		}
	}
}
