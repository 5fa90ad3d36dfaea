//go:build upgrade

package upgrade_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMigratingContinuesAfterEachRelease(t *testing.T) {
	t.Parallel()
	for _, from := range since(t, format2) {
		t.Run(from.commit, func(t *testing.T) {
			s := install(t, from, "poll")
			samePlace := slices.ContainsFunc(since(t, release050), func(r release) bool { return r.commit == from.commit })
			s.checkMigrates(s.old, !samePlace)
			s.checkMigrates(s.today, false)
		})
	}
}

// An application that migrates at each start is updated and rolled back.
func TestLastReleaseTakesTurnsInMigrating(t *testing.T) {
	t.Parallel()
	last := onlyLast(t)[0]
	t.Run(last.commit, func(t *testing.T) {
		s := install(t, last, "poll")
		for _, p := range []*testkit.Program{s.old, s.today, s.old, s.today} {
			s.checkMigrates(p, false)
		}
	})
}

// checkMigrates lets a program migrate in each way. Today's doctor must then report tidegate.place if, and only if, olderPlace is set.
func (s *installation) checkMigrates(p *testkit.Program, olderPlace bool) {
	s.Helper()
	s.migrate(p, "up")
	s.migrate(p, "status")
	s.migrate(p, "capture", "public.features")
	_, script := p.Run(s, timeout, testkit.Call{Args: []string{"migrate", "sql"}})
	s.exec(script)
	_, out := s.today.Run(s, timeout, testkit.Call{Args: []string{"doctor"}, Config: s.config})
	if strings.Contains(out, "tidegate.place is of") != olderPlace {
		s.Errorf("doctor after %s:\n%s", p.Path(), out)
	}
}
