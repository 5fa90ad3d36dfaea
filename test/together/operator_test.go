package together_test

import (
	"slices"
	"strings"
	"syscall"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// finish waits for the commands, does what an operator is advised to do afterwards, and checks the outcome.
func (h *history) finish() {
	h.awaitCommands()
	if h.mayBeRemoved() {
		h.finishRemoval()
		return
	}
	if h.needsRecovery() {
		h.mustRun(recoverer)
	}
	h.wantPublishing()
	h.awaitRows()
	testkit.Eventually(h, timeout/3, func() bool { return !h.HasOpenGap(h) }, "no gap is open")
	if h.endless && !h.mode.Polls() { // if confirmations are held, only wal_sender_timeout ends that, and verify waits no longer than it
		h.AwaitConfirmed(h, endlessTimeout)
	}
	if h.keepsRows() {
		h.run(verifier)
	}
	h.stopReplicas()
	h.checkRows()
	h.mustRun(planner)
}

func (h *history) awaitCommands() {
	h.await("every command ends", func() bool {
		return !slices.ContainsFunc(h.running(), func(a *actor) bool { return a.role != replica })
	})
}

// needsRecovery reports whether the operator has to run recover --yes. Otherwise it is not run, because it would hide a loss.
func (h *history) needsRecovery() bool {
	if h.state == restart {
		return false
	}
	if h.state == firstStart { // recover takes a source that was never started for one that has lost everything
		return h.anyActor(func(a *actor) bool { return a.role == recoverer && a.found == unstarted && a.wasInterrupted() })
	}
	if h.HasOpenGap(h) && h.anyActor(func(a *actor) bool { return a.role == recoverer && a.code != 0 && a.wasInterrupted() }) {
		return true
	}
	return !h.replacesSlot() && !h.anyActor(func(a *actor) bool { return a.endedIncident(h.state) })
}

func (h *history) run(r role) *actor {
	a := h.start(r, h.configOf(r))
	h.awaitCommands()
	return a
}

func (h *history) mustRun(r role) {
	if a := h.run(r); a.code != 0 {
		h.Fatalf("after the others are done, %s ends with %d", a, a.code)
	}
}

// wantPublishing waits until a replica has published a new row. Unless one runs, it starts one, as a supervisor would.
func (h *history) wantPublishing() {
	if h.publishes() {
		return
	}
	a := h.start(replica, h.configOf(replica))
	switch {
	case h.publishes():
	case h.snapshot == "publish" && strings.Contains(a.statement(), "set slot.snapshot to skip"): // checkStatement has judged its reason
		h.snapshot, h.Config = "skip", strings.Replace(h.Config, "snapshot: publish", "snapshot: skip", 1)
		h.wantPublishing()
	default:
		h.Fatalf("the source does not publish: %s ends too", a)
	}
}

// publishes waits until a replica has published a new row. It returns false if all replicas end.
func (h *history) publishes() bool {
	var probe *row
	h.await("the source publishes", func() bool {
		mayBeLost := probe != nil && h.mayLack(probe) && h.progress() != unfinished
		if (probe == nil || mayBeLost) && slices.ContainsFunc(h.running(), (*actor).isActive) {
			probe = h.write()
		}
		return len(h.running()) == 0 || probe != nil && probe.isIn(h.messages())
	})
	return len(h.running()) > 0
}

func (h *history) stopReplicas() {
	h.noteEnds()
	for _, a := range h.running() {
		a.stopped = true
		a.signal(syscall.SIGTERM)
	}
	h.await("the replicas stop", func() bool { return len(h.running()) == 0 })
	if h.endless { // the proxy has kept the held session open
		h.proxy.Cut()
	}
	h.AwaitSessionsEnded(h)
}

// finishRemoval checks that a removal can be completed. Rows are not audited, because a new first start may repeat or skip any of them.
func (h *history) finishRemoval() {
	if !h.wasInterrupted() { // a replica that is left has started the source anew
		h.publishes()
	}
	h.stopReplicas()
	h.mustRun(remover)
	if h.progress() != unstarted || testkit.Value[bool](h, h.URL, "SELECT count(*) > 0 FROM pg_replication_slots") {
		h.fault("remove ends with 0, but has left the slot or the checkpoint")
	}
}
