package tenants_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// instance is one process of the bridge.
type instance struct {
	*testkit.Process
	number int
	// requests counts the pieces of data that it has sent to PostgreSQL.
	requests atomic.Int64
	// begun is set once it was seen to publish or to stand by.
	begun bool
	// lastLog is its log at the end of the test.
	lastLog string
}

func (i *instance) String() string { return fmt.Sprint("instance ", i.number) }

func (i *instance) hasBegun() bool {
	if !i.begun {
		log := i.Log()
		i.begun = slices.ContainsFunc([]string{`streaming"`, `polling"`, "standing by"}, func(message string) bool {
			return strings.Contains(log, `"msg":"`+message)
		})
	}
	return i.begun
}

func (i *instance) hasEnded() bool { return !i.Running() }

// lastWords returns the end of the log, which has the reason for an exit.
func (i *instance) lastWords() string {
	lines := strings.Split(strings.TrimSpace(i.Log()), "\n")
	return strings.Join(lines[max(0, len(lines)-3):], "\n")
}

// start starts an instance of the tested program.
func (h *history) start() *instance {
	i := h.launch(h.Program)
	h.instances = append(h.instances, i)
	return i
}

func (h *history) launch(program *testkit.Program) *instance {
	i := &instance{number: len(h.started) + 1}
	proxy, through := testkit.ProxyURL(h, h.Role.URL)
	proxy.BeforeSending(func([]byte) { i.requests.Add(1) })
	i.Process = program.Start(unlogged{h.TB}, testkit.Call{Args: []string{"run"}, Config: strings.Replace(h.Config, h.Role.URL, through, 1)})

	h.Cleanup(func() { i.lastLog = i.Log() })
	h.started = append(h.started, i)
	h.tell("%s starts", i)
	return i
}

// end ends the oldest instance, or all.
func (h *history) end(how ending, all bool) {
	for len(h.instances) > 0 {
		i := h.instances[0]
		h.instances = h.instances[1:]
		if how == killed {
			i.Kill(h)
		} else {
			env.Stop(h, i.Process)
		}
		h.tell("%s has ended", i)
		if !all {
			return
		}
	}
}

// wantRunning fails if an instance has ended by itself.
func (h *history) wantRunning() {
	if n := slices.IndexFunc(h.instances, (*instance).hasEnded); n >= 0 {
		i := h.instances[n]
		h.Fatalf("%s exits with code %d: %s", i, i.Wait(h, timeout), i.lastWords())
	}
}

func (h *history) awaitReady() {
	for _, i := range h.instances {
		i.WaitReady(h, timeout)
	}
}

// command runs a command of the tested program. status asks the oldest instance.
func (h *history) command(args ...string) (code int, output string) {
	call := testkit.Call{Args: args, Config: h.Config}
	if args[0] == "status" && len(h.instances) > 0 {
		call.Env = map[string]string{"TIDEGATE_HTTP_LISTEN": strings.TrimPrefix(h.instances[0].URL(""), "http://")}
	}
	return h.Program.Run(unlogged{h.TB}, timeout, call)
}
