package deliver

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

const (
	minProbePause = 100 * time.Millisecond
	maxProbePause = 2 * time.Second
)

// health knows whether the application is up. It asks only after a request has failed, and while the application is down.
type health struct {
	probe func(context.Context) reply
	// fell signals that the application has gone down.
	fell chan struct{}

	// probing is held during a probe, and guards the three fields below.
	probing  sync.Mutex
	probedAt time.Time
	answer   reply
	usual    usualAnswers

	mu  sync.Mutex
	now healthState
}

// healthState is a time during which the application is up, or is down.
type healthState struct {
	// outage is zero while it is up.
	outage receiver.Wait
	// ended is closed when the next state begins.
	ended chan struct{}
}

func (s healthState) down() bool { return s.outage.Cause != "" }

// lasts reports whether no other state has begun.
func (s healthState) lasts() bool {
	select {
	case <-s.ended:
		return false
	default:
		return true
	}
}

// usualAnswers is what probes have shown about an application that works.
type usualAnswers struct {
	// succeeds means that a probe has got 2xx, or is configured to.
	succeeds bool
	// routed means that a probe has got an answer other than 404.
	routed bool
	// harmless is an answer that seemed to mean an outage, although an event was accepted.
	harmless *reply
}

// meansDown reports whether a probe shows an outage.
func (u *usualAnswers) meansDown(r reply) bool {
	switch {
	case r.kind == accepted:
		return false
	case u.harmless != nil && r.status == u.harmless.status:
		return false
	case !r.alive(), u.succeeds:
		return true
	}
	// A proxy without a route answers 404, and so may an application whose route only takes POST.
	return r.status == http.StatusNotFound && u.routed
}

func (u *usualAnswers) learn(r reply) {
	if r.kind == accepted {
		u.succeeds, u.harmless = true, nil
	}
	if r.alive() && r.status != http.StatusNotFound {
		u.routed = true
	}
}

func newHealth(probe func(context.Context) reply, configured bool) *health {
	return &health{
		probe: probe, fell: make(chan struct{}, 1),
		usual: usualAnswers{succeeds: configured}, now: healthState{ended: make(chan struct{})},
	}
}

func (h *health) state() healthState {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.now
}

// set records an outage, or with a zero one that the application is up. An outage that goes on keeps its beginning.
func (h *health) set(outage receiver.Wait) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := healthState{outage, make(chan struct{})}
	if next.down() == h.now.down() {
		h.now.outage.Cause, h.now.outage.Reason = outage.Cause, outage.Reason
		return
	}

	close(h.now.ended)
	h.now = next
	if next.down() {
		signal(h.fell)
	}
}

// check returns the answer to a probe that began after the call, and updates the state. Callers share a probe.
func (h *health) check(ctx context.Context) reply {
	called := time.Now()
	h.probing.Lock()
	defer h.probing.Unlock()
	if h.probedAt.After(called) {
		return h.answer
	}

	h.probeNow(ctx)
	switch {
	case ctx.Err() != nil:
	case h.usual.meansDown(h.answer):
		h.set(h.answer.asOutage(time.Now()))
	default:
		h.set(receiver.Wait{})
	}
	return h.answer
}

// probeNow probes, and learns from the answer. The caller holds h.probing.
func (h *health) probeNow(ctx context.Context) {
	h.probedAt = time.Now()
	h.answer = h.probe(ctx)
	h.usual.learn(h.answer)
}

// learn finds out what a probe gets from an application that has just accepted an event. That event overrules the probes before it.
func (h *health) learn(ctx context.Context) {
	h.probing.Lock()
	defer h.probing.Unlock()
	overruled := h.state().down()
	before := h.answer

	h.probeNow(ctx)
	if overruled && h.answer.status == before.status && h.usual.meansDown(h.answer) {
		h.usual.harmless = new(h.answer)
	}
	h.set(receiver.Wait{})
}

// watch probes during each outage, until ctx ends.
func (h *health) watch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.fell:
		}
		for pause := minProbePause; sleep(ctx, pause) && h.state().down(); pause = min(2*pause, maxProbePause) {
			h.check(ctx)
		}
	}
}
