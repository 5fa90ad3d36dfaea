package together_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const (
	// duplicateWindow is short, so that the server does not hide a row that is published twice.
	duplicateWindow = 100 * time.Millisecond
	// turn is how long an actor may wait silently for the held one, before the history goes on. The oracle does not depend on it.
	turn = 6 * time.Second
)

// history is the run of one seed.
type history struct {
	testing.TB
	*env.System
	plan

	actors []*actor
	rows   []*row
	story  []string
	proxy  *testkit.Proxy // that of the held actor
}

// unlogged keeps the ends of the servers' and actors' logs out of the output of a failure.
type unlogged struct{ testing.TB }

func (unlogged) Logf(string, ...any) {}

func newHistory(t *testing.T, seed uint64, p plan) *history {
	h := &history{TB: t, plan: p}
	t.Log(h.plan)
	o := env.Options{Mode: h.mode, Config: h.config()}
	if path := os.Getenv("PROGRAM"); path != "" {
		o.Program = testkit.ProgramAt(t, path)
	}
	h.System = env.New(t, o)
	t.Cleanup(func() { h.keepStory(seed) })
	return h
}

// prepare brings the source into the drawn state. No process runs afterwards.
func (h *history) prepare() {
	h.writeOldRows()
	if h.state == firstStart {
		return
	}
	bridge := h.Start(h)
	h.write()
	h.awaitRows()
	env.Stop(h, bridge)
	h.AwaitSessionsEnded(h)

	h.tell("incident: %s", h.state)
	switch h.state {
	case lostSlot:
		h.InvalidateSlot(h)
	case droppedSlot:
		testkit.DropSlots(h, h.URL)
	case purgedStream:
		h.purge()
	}
	h.write()
	if h.largeGap {
		h.writeRows(600)
	}
}

// interleave starts the actors in turn. The held one stays at its request until the later ones have had their turn.
func (h *history) interleave() {
	goOn := func() {}
	for i, r := range h.roles {
		if i == h.held {
			goOn = h.startHeld(r)
		} else {
			end := time.Now().Add(min(testkit.Patience(turn), 3*turn))
			h.awaitTurn(h.start(r, h.configOf(r)), func() bool { return i > h.held && time.Now().After(end) })
		}
		h.write()
	}
	goOn()
	h.write()
}

// startHeld runs an actor up to the drawn request, and returns the function that lets it go on, or kills it. If the actor's turn ends without that
// request, nothing is held.
func (h *history) startHeld(r role) (goOn func()) {
	server := fmt.Sprint("127.0.0.1:", h.PG.Port())
	if h.at.toNATS {
		server = h.NATS.Address()
	}
	h.proxy = testkit.NewProxy(h, server)
	holdAt := h.proxy.HoldRequest
	if h.applied {
		holdAt = h.proxy.HoldAnswer
	}
	hold := holdAt(h.chooser())
	a := h.start(r, strings.Replace(h.configOf(r), server, h.proxy.Address(), 1))
	if h.awaitTurn(a, hold.Reached); !hold.Reached() {
		hold.Release()
		h.Log("the request was not reached")
		return func() {}
	}

	a.held = true
	h.tell("%s is held", a)
	if h.endless {
		return func() {}
	}
	if h.frozen {
		a.signal(syscall.SIGSTOP)
	}
	return func() {
		if h.killed && a.Running() {
			h.tell("%s is killed", a)
			a.killed = true
			a.signal(syscall.SIGKILL)
			a.Wait(h, timeout)
			h.proxy.Cut()
		} else if _, exists := h.Stored(); exists {
			testkit.AwaitForgottenIDs(h, h.JS, env.Stream)
			h.tell("%s goes on", a)
		}
		hold.Release()
		a.signal(syscall.SIGCONT)
	}
}

// awaitTurn waits until an actor has ended, stands by or has published a new row, or until isOver.
func (h *history) awaitTurn(a *actor, isOver func() bool) {
	var probe *row
	h.await(a.String()+" ends, stands by or publishes", func() bool {
		if probe == nil && a.role == replica && a.isActive() {
			probe = h.write()
		}
		return a.ended() || a.standsBy() || isOver() || probe != nil && probe.isIn(h.messages())
	})
}

// configOf returns the configuration of a role. The bridge's own logins may not delete rows, remove a source, or start a removed one.
func (h *history) configOf(r role) string {
	if r == maintainer || h.has(remover) {
		return strings.NewReplacer(h.Role.URL, h.URL, h.NATS.BridgeURL(), h.Admin).Replace(h.Config)
	}
	return h.Config
}

// progress is how far the start of a source has got.
type progress int

const (
	unstarted  progress = iota
	unfinished          // a first start or a replay has begun
	started
)

// progress reads the checkpoint. Polling has none, and counts as started once a replica polls.
func (h *history) progress() progress {
	switch checkpoint := h.Record(h, "tidegate", env.Source); {
	case strings.Contains(checkpoint, `"phase"`):
		return unfinished
	case checkpoint != "" || h.mode.Polls() && !h.mayBeRemoved() && h.anyActor((*actor).isActive):
		return started
	}
	return unstarted
}

func (h *history) fault(format string, args ...any) {
	h.Helper()
	h.tell("FAULT: "+format, args...)
	h.Errorf(format, args...)
}

func (h *history) tell(format string, args ...any) {
	h.story = append(h.story, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// keepStory prints what has happened in a failed history. If LOGS names a folder, it also saves that there, with all that the actors have printed.
func (h *history) keepStory(seed uint64) {
	if !h.Failed() {
		return
	}
	text := strings.Join(h.story, "\n")
	h.Logf("repeat it with: make together SEED=%d SEEDS=1\n%s", seed, text)
	name := fmt.Sprintf("seed-%d.log", seed)
	if h.endless {
		name = "endless-" + name
	}
	if dir := os.Getenv("LOGS"); dir != "" {
		for _, a := range h.actors {
			text += fmt.Sprintf("\n\n%s:\n%s", a, a.output)
		}
		h.must(os.MkdirAll(dir, 0o755)) // it may create bin, which the user postgres has to enter
		h.must(os.WriteFile(filepath.Join(dir, name), fmt.Appendln(nil, h.plan.String()+"\n"+text), 0o600))
	}
}

func (h *history) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}
