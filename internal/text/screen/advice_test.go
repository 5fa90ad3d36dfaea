package screen

import (
	"slices"
	"strings"
	"testing"
)

func TestAdviceIsWrappedWhereCopyingAllowsIt(t *testing.T) {
	for _, whole := range []string{
		"tidegate init --sql | psql -q -v ON_ERROR_STOP=1 'postgres://postgres@127.0.0.1/app' # as a superuser, please",
		"nats kv del tidegate_parked answer.app.ids.0123456789abcdef0123456789abcdef",
		"tidegate consumers retry billing 1", `"my  schema"."a table"`, "('a b, c')", "-- says why it is so",
	} {
		for width := leastWidth; width < 100; width++ {
			var out strings.Builder
			s := &Screen{to: &out, width: width, progress: &Progress{}}
			s.Advice(Plain, "  what to do: ", "if the bridge's role and the stream's limits are as they should be, then run "+whole)
			for line := range strings.Lines(out.String()) {
				if !strings.Contains(out.String(), whole) || len(line) > width && strings.TrimSpace(line) != whole {
					t.Fatalf("at %d columns:\n%s", width, &out)
				}
			}
		}
	}
}

func FuzzFoldChangesOnlySpaces(f *testing.F) {
	f.Add(`run tidegate recover --yes; it's "a b" 'c`)
	f.Fuzz(func(t *testing.T, line string) {
		folded := (&Screen{width: leastWidth}).fold(line, 10, 6)
		if !slices.Equal(strings.Fields(folded), strings.Fields(line)) {
			t.Errorf("%q becomes %q", line, folded)
		}
	})
}
