package inbox

import (
	"maps"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
)

func TestFilterIsLeftUnlessAnotherSelectsAllOfIt(t *testing.T) {
	for _, c := range []struct{ before, now, left string }{
		{"a.>", "", ""},
		{"a.b.>", "a.>", ""},
		{"a.>", "a.*", "a.>"},
		{"a.>", "a.*.>", "a.>"},
		{"a.b c", "a.*", "c"},
	} {
		if got := strings.Join(uncovered(c.before, c.now), " "); got != c.left {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestEventsThatOtherSubjectsPassedOverAreReportedUntilARewind(t *testing.T) {
	t.Parallel()
	v := newServers(t)
	v.publish(t, 3) // all on s.a
	s := v.activate(t, singly, Config{Subjects: []string{"s.a", "s.b"}, StartSequence: StartAtEnd})

	const now, earlier = 100, 99
	const at, after = inboxnote.SkippedAt, inboxnote.SkippedAfter
	a, b := leftNote("s.a"), leftNote("s.b")
	type notes = inboxnote.Notes
	for name, c := range map[string]struct{ stored, changes notes }{
		"a filter with events":         {notes{a: 3}, notes{a: 0, at: now, after: 2}},
		"a filter without events":      {notes{b: 3}, notes{b: 0}},
		"a second time":                {notes{a: 3, at: earlier, after: 1}, notes{a: 0, at: now, after: 1}},
		"a restart without a rewind":   {notes{at: earlier, after: 2}, notes{}},
		"a position that was set back": {notes{at: earlier, after: 3}, notes{at: 0}},
	} {
		c.stored[inboxnote.Now] = now
		if changes, err := s.findSkipped(t.Context(), c.stored); err != nil || !maps.Equal(changes, c.changes) {
			t.Errorf("%s: the changes are %v, want %v: %v", name, changes, c.changes, err)
		}
	}
}
