package together_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// actor is one process of a history.
type actor struct {
	*testkit.Process
	role   role
	number int
	found  progress // at its start

	held, killed, stopped bool
	began, end            time.Time // end is when the test has noticed it; zero until then
	code                  int
	output                string // complete once it has ended
}

func (a *actor) String() string { return fmt.Sprintf("actor %d (%s)", a.number, a.role) }

func (a *actor) ended() bool { return !a.end.IsZero() }

func (a *actor) logs(message string) bool { return strings.Contains(a.output, `"msg":"`+message) }

func (a *actor) isActive() bool { return a.logs(`streaming"`) || a.logs(`polling"`) }

func (a *actor) standsBy() bool { return a.logs("standing by") }

// statement returns what an actor has printed, apart from its log.
func (a *actor) statement() string {
	isLog := func(line string) bool { return line == "" || strings.HasPrefix(line, `{"time"`) }
	return strings.Join(slices.DeleteFunc(strings.Split(a.output, "\n"), isLog), "\n")
}

func (a *actor) signal(signal syscall.Signal) {
	if a.Running() {
		_ = syscall.Kill(a.PID(), signal) // it may just have ended
	}
}

func (h *history) start(r role, config string) *actor {
	h.noteEnds()
	a := &actor{role: r, number: len(h.actors) + 1, found: h.progress(), began: time.Now()}
	a.Process = h.Program.Start(unlogged{h.TB}, testkit.Call{Args: h.args(r), Config: config})
	h.Cleanup(func() { a.output = a.Log() })
	h.actors = append(h.actors, a)
	h.tell("%s starts", a)
	return a
}

// noteEnds reads the output of all actors, and checks the statements of those that have ended since the last call.
func (h *history) noteEnds() {
	var ended []*actor
	for _, a := range h.running() {
		if !a.Running() {
			a.end, a.code = time.Now(), a.Wait(h, timeout)
			ended = append(ended, a)
		}
		a.output = a.Log()
	}
	for _, a := range ended {
		h.tell("%s ends with %d: %s", a, a.code, a.statement())
		h.checkStatement(a)
	}
}

// running returns the actors whose end has not been noticed.
func (h *history) running() []*actor {
	return slices.DeleteFunc(slices.Clone(h.actors), (*actor).ended)
}

func (h *history) anyActor(is func(*actor) bool) bool { return slices.ContainsFunc(h.actors, is) }

// await waits for a condition, and notes the actors that end meanwhile.
func (h *history) await(what string, condition func() bool) {
	h.Helper()
	limit := timeout
	if h.endless {
		limit = endlessTimeout
	}
	testkit.Eventually(h, limit, func() bool { h.noteEnds(); return condition() }, "%s", what)
}
