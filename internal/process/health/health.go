// Package health answers an operator's tools over HTTP: metrics, liveness, readiness and status.
package health

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// Role is what an instance is doing.
type Role string

// The roles of an instance.
const (
	RoleStarting Role = "starting"
	RoleStandby  Role = "standby" // another instance holds the slot
	RoleActive   Role = "active"
	RoleStopped  Role = "stopped" // only inside an application: see Stopped
)

// Health collects the problems of the bridge. It is safe for concurrent use.
type Health struct {
	grace time.Duration
	now   func() time.Time

	mu          sync.Mutex
	role        Role
	holder      string
	problems    map[string]Problem
	degraded    map[string]Problem
	proven      bool // see Prove
	wasReady    bool // it was proven and had no problem, so the grace applies
	beat        time.Time
	loopRunning bool // the pipeline's loop is running, and has to call Beat
}

// Problem is a fault of the bridge, and its reason.
type Problem struct {
	What  string    `json:"what"`
	Why   string    `json:"why"`
	Since time.Time `json:"since"`
	// Cause is Why as a code, by which readers decide. It is empty if the cause has no name.
	Cause string `json:"cause,omitempty"`
}

// Readiness is the response of /readyz.
type Readiness struct {
	Ready    bool      `json:"ready"`
	Role     Role      `json:"role"`
	Holder   string    `json:"holder,omitempty"`
	Problems []Problem `json:"problems"`
	// Degraded lists problems that need attention although rows are published.
	Degraded []Problem `json:"degraded,omitempty"`
}

// NewHealth returns a Health. It is ready after Prove, once it has no problem. A later problem makes it unready when it is older than grace.
func NewHealth(grace time.Duration) *Health {
	return &Health{grace: grace, now: time.Now, role: RoleStarting, problems: map[string]Problem{}, degraded: map[string]Problem{}}
}

// SetRole sets what the instance is doing and, for a standby, which process holds the slot.
func (h *Health) SetRole(r Role, holder string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.role, h.holder = r, holder
}

// Prove records evidence that the instance works: it has made progress, has nothing left to publish, or could take over. Unlike a new
// attempt, that ends ProblemSession.
func (h *Health) Prove() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.proven = true
	h.remove(ProblemSession)
}

// Disprove makes the instance unready without grace, until the next Prove.
func (h *Health) Disprove() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.proven = false
	h.wasReady = false
}

// WasReady reports whether the instance has been ready since its start, or since Disprove.
func (h *Health) WasReady() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.wasReady
}

// Proven reports whether Prove was called since the start, or since Disprove.
func (h *Health) Proven() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.proven
}

// Carry turns problems that nothing watches any more into ProblemSession, with the age of the oldest. They then last until Prove.
// The oldest also gives its reason, and an existing ProblemSession takes part in that choice. names must not include ProblemSession.
func (h *Health) Carry(names ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, what := range names {
		p, known := h.problems[what]
		session, failed := h.problems[ProblemSession]
		if known && (!failed || p.Since.Before(session.Since)) {
			p.What = ProblemSession
			h.problems[ProblemSession] = p
		}
		delete(h.problems, what)
	}
}

// Report records a problem. A known problem gets the new reason, and keeps its age.
func (h *Health) Report(what, why string) { h.ReportCause(what, why, "") }

// ReportCause is Report for a problem whose cause has a name, such as stream_full. The name becomes a label, so there must be only a few.
func (h *Health) ReportCause(what, why, cause string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.note(h.problems, what, why, cause)
}

// Degrade records a problem that needs attention although rows are published. It never makes the bridge unready. An empty why
// clears it.
func (h *Health) Degrade(what, why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if why == "" {
		delete(h.degraded, what)
		return
	}
	h.note(h.degraded, what, why, "")
}

func (h *Health) note(in map[string]Problem, what, why, cause string) {
	p, known := in[what]
	if !known {
		p = Problem{What: what, Since: h.now()}
	}
	p.Why, p.Cause = why, cause
	in[what] = p
}

// Reported reports whether a problem is recorded.
func (h *Health) Reported(what string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, known := h.problems[what]
	return known
}

// Clear removes a problem.
func (h *Health) Clear(what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.remove(what)
}

func (h *Health) remove(what string) {
	delete(h.problems, what)
	h.wasReady = h.wasReady || h.proven && len(h.problems) == 0
}

// Beat records that the pipeline's loop is running. It has to be called regularly until Rest.
func (h *Health) Beat() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.beat, h.loopRunning = h.now(), true
}

// Rest records that no loop is running, as when PostgreSQL or NATS is down.
func (h *Health) Rest() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loopRunning = false
}

// stuckAfter is how long the pipeline's loop may go without Beat before the process counts as hung.
const stuckAfter = 2 * time.Minute

// Alive reports whether the process should be left running. It is false only if the pipeline's loop hangs. A server that cannot
// be reached is no reason, because a new process could not reach it either.
func (h *Health) Alive() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.loopRunning || h.now().Sub(h.beat) < stuckAfter
}

// Readiness returns whether the bridge works, or is a standby that could take over, and its problems.
// Ready can be true although there are problems, while all are younger than the grace.
func (h *Health) Readiness() Readiness {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := Readiness{Ready: h.wasReady, Role: h.role, Holder: h.holder, Problems: []Problem{}}
	for _, what := range slices.Sorted(maps.Keys(h.problems)) {
		p := h.problems[what]
		r.Problems = append(r.Problems, p)
		if h.now().Sub(p.Since) >= h.grace {
			r.Ready = false
		}
	}
	for _, what := range slices.Sorted(maps.Keys(h.degraded)) {
		r.Degraded = append(r.Degraded, h.degraded[what])
	}
	return r
}
