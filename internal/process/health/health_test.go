package health

import (
	"testing"
	"time"
)

// health returns a Health with a clock of its own, which advance moves forward.
func health(grace time.Duration) (h *Health, advance func(time.Duration)) {
	h = NewHealth(grace)
	now := time.Unix(1000, 0)
	h.now = func() time.Time { return now }
	return h, func(d time.Duration) { now = now.Add(d) }
}

func TestReadinessFailsOnlyAfterTheGracePeriod(t *testing.T) {
	h, advance := health(30 * time.Second)
	if h.Readiness().Ready {
		t.Fatal("ready while starting")
	}
	h.SetRole(RoleActive, "")
	h.Prove()
	h.Report("nats", "gone")
	advance(29 * time.Second)
	h.Report("nats", "still gone")
	if !h.Readiness().Ready {
		t.Fatal("not ready within the grace period")
	}
	advance(time.Second)
	if r := h.Readiness(); r.Ready || len(r.Problems) != 1 || r.Problems[0].Why != "still gone" {
		t.Fatalf("after the grace period: %+v", r)
	}
	h.Clear("nats")
	if !h.Readiness().Ready {
		t.Fatal("not ready after the problem was cleared")
	}
}

func TestStandbyIsReady(t *testing.T) {
	h, _ := health(time.Second)
	h.SetRole(RoleStandby, "pid 7")
	h.Prove()
	if r := h.Readiness(); !r.Ready || r.Holder != "pid 7" {
		t.Fatalf("%+v", r)
	}
}

// A supervisor restarts a process that is not alive. A restart helps only if the loop hangs.
func TestLivenessFailsOnlyIfTheLoopHangs(t *testing.T) {
	h, advance := health(time.Second)
	advance(time.Hour)
	if !h.Alive() {
		t.Error("not alive before the first session")
	}
	h.SetRole(RoleActive, "")
	h.Prove()
	h.Beat()
	advance(stuckAfter - time.Second)
	if !h.Alive() {
		t.Error("not alive although the loop ran recently")
	}
	advance(time.Second)
	if h.Alive() {
		t.Error("alive although the loop hangs")
	}
	h.Beat()
	h.Rest()
	h.Report("session", "PostgreSQL is down")
	advance(time.Hour)
	if !h.Alive() {
		t.Error("not alive because PostgreSQL is down")
	}
}

func TestOnlyProgressEndsAProblem(t *testing.T) {
	now := time.Now()
	h := NewHealth(time.Minute)
	h.now = func() time.Time { return now }
	for i, step := range []struct {
		do    func()
		ready bool
	}{
		{func() { h.SetRole(RoleActive, "") }, false},
		{func() { h.Report(ProblemSetup, "denied"); h.Prove() }, false}, // no grace yet
		{func() { h.Clear(ProblemSetup) }, true},
		{func() { h.Report(ProblemPublish, "full") }, true},
		{func() { now = now.Add(time.Minute) }, false},
		{func() { h.Carry(ProblemPublish); h.Report(ProblemSession, "lost") }, false},
		{h.Prove, true},
	} {
		step.do()
		if r := h.Readiness(); r.Ready != step.ready {
			t.Fatalf("step %d: %+v", i, r)
		}
	}
}

func TestOldestOfSeveralProblemsDecides(t *testing.T) {
	for _, names := range [][]string{{ProblemNATS, ProblemPublish}, {ProblemPublish, ProblemNATS}} {
		h, advance := health(time.Minute)
		h.Prove()
		h.Report(names[0], "old")
		advance(time.Minute)
		h.Report(names[1], "young")
		h.Report(ProblemSession, "young")
		if h.Readiness().Ready {
			t.Errorf("%q: a young problem hides an old one", names)
		}

		h.Carry(ProblemNATS, ProblemPublish, ProblemDrift)
		if r := h.Readiness(); r.Ready || len(r.Problems) != 1 || r.Problems[0].Why != "old" {
			t.Errorf("%q are carried as %+v", names, r)
		}
		h.Disprove()
		h.Clear(ProblemSession)
		if h.Readiness().Ready {
			t.Error("ready without a new proof")
		}
	}
}
