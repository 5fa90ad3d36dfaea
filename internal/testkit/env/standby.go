package env

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// AddStandby adds a streaming standby. Bridges and writers started from now on get the addresses of both servers, and connect to the primary.
func (s *System) AddStandby(t testing.TB) *testkit.PG {
	t.Helper()
	standby := s.PG.Standby(t)
	s.Role.WatchPostgres(t, standby)
	host := fmt.Sprintf("127.0.0.1:%d", s.PG.Port())
	both := strings.NewReplacer(host, fmt.Sprintf("%s,127.0.0.1:%d", host, standby.Port()))
	const primary = "&target_session_attrs=read-write"
	s.Config, s.URL, s.Owner = both.Replace(s.Config), both.Replace(s.URL)+primary, both.Replace(s.Owner)+primary
	return standby
}

// DetachStandby stops the standby, and lets the slot proceed without it. The standby will lack what is published from now on.
func (s *System) DetachStandby(t testing.TB, standby *testkit.PG) {
	t.Helper()
	standby.Stop(t, testkit.Fast)
	if s.PG.SyncsSlots(t) {
		s.PG.Set(t, "synchronized_standby_slots", "")
		testkit.Exec(t, s.URL, "SELECT pg_reload_conf()")
	}
}

// FailOver stops the primary and promotes the standby, which becomes the source. If DetachStandby has stopped the
// standby, it is started first. With testkit.Fast the standby has received everything, with testkit.Immediate only what
// had arrived.
func (s *System) FailOver(t testing.TB, standby *testkit.PG, mode pgcluster.Mode) {
	t.Helper()
	s.PG.Stop(t, mode)
	standby.Start(t)
	standby.Promote(t)
	s.PG = standby
}
