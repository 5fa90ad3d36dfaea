package recoveries_test

import (
	"slices"
)

// healthyRounds is how often each form of recover runs beside a healthy bridge.
const healthyRounds = 3

// recoverFromNothing runs recover beside a busy bridge to which nothing has happened. It returns a recovery that excuses nothing.
func (s *system) recoverFromNothing() *recovery {
	if s.expired {
		s.expireUnderBridge()
		s.setMaxAge(maxAge)
		s.observeExpiry()
		s.startActive()
	}
	s.app.editTable(s.table)
	exits := s.bridges.exits()
	for range healthyRounds {
		s.wantHealthyPlan()
		s.wantHealthyPlan("--yes")
	}
	if s.bridges.exits() > exits {
		s.Error("a healthy bridge has ended beside recover")
	}
	s.markKept()
	s.wantNothingMissing()
	return &recovery{witnessed: true, hadCheckpoint: true}
}

// wantHealthyPlan runs recover, which must report nothing and publish nothing.
func (s *system) wantHealthyPlan(flags ...string) {
	code, p := s.runRecover(flags...)
	if code != 0 || len(p.Happened) > 0 {
		s.Errorf("recover %v ends with %d beside a healthy bridge, and reports %+v", flags, code, p.Happened)
	}
	if lost := slices.DeleteFunc(p.Lost, func(a announcement) bool { return (s.expired || s.workQueue) && a.Kind == "not_examined" }); len(lost) > 0 {
		s.Errorf("recover %v announces losses of a healthy source: %+v", flags, lost)
	}
	if p.Published > 0 {
		s.Errorf("recover %v publishes %d rows of a healthy source", flags, p.Published)
	}
}
