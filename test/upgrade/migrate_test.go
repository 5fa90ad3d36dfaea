//go:build upgrade

package upgrade_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// An application that migrates at each start is updated and rolled back.
func TestReleasesTakeTurnsInMigrating(t *testing.T) {
	t.Parallel()
	for _, from := range append([]release{format2}, ofFormat3...) {
		t.Run(from.commit, func(t *testing.T) {
			s := install(t, from, "poll")
			samePlace := slices.Contains([]string{ // they have today's tidegate.place
				release050.commit, release060.commit, release070.commit, release080.commit, release090.commit, release0100.commit, release0110.commit,
			}, from.commit)
			for _, p := range []*testkit.Program{s.old, s.today, s.old, s.today} {
				s.migrate(p, "up")
				s.migrate(p, "status")
				code, out := p.Run(t, timeout, testkit.Call{Args: []string{"migrate", "capture", "public.features", "--url", s.url}})
				warns := p == s.today && from.commit != release040.commit && !samePlace
				if code != 0 || strings.Contains(out, "0.3.0") != warns {
					t.Fatalf("%s: exit code %d:\n%s", p.Path(), code, out)
				}
				_, script := p.Run(t, timeout, testkit.Call{Args: []string{"migrate", "sql"}})
				s.exec(script)
				_, out = s.today.Run(t, timeout, testkit.Call{Args: []string{"doctor"}, Config: s.config})
				if strings.Contains(out, "tidegate.place is of") != (p == s.old && !samePlace) {
					t.Errorf("doctor after %s:\n%s", p.Path(), out)
				}
			}
		})
	}
}
