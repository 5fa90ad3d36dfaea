package recoveries_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// restartDelay is how long a replica stays down after it has ended.
const restartDelay = 2 * time.Second

// supervisor keeps replicas of the bridge running, regardless of their exit codes, as Kubernetes does.
type supervisor struct {
	quit  chan struct{} // nil while the replicas are to be down
	loops sync.WaitGroup

	mu       sync.Mutex         // no replica starts while it is held
	launched []*testkit.Process // every process of the history
}

// unlogged keeps the ends of dozens of logs out of the output of a failure. The files of keep have them.
type unlogged struct{ testing.TB }

func (unlogged) Logf(string, ...any) {}

func (v *supervisor) isUp() bool { return v.quit != nil }

func (v *supervisor) processes() []*testkit.Process {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.launched)
}

// exits returns how many processes have ended.
func (v *supervisor) exits() int {
	return len(slices.DeleteFunc(v.processes(), (*testkit.Process).Running))
}

// signal signals the running processes. The caller holds mu.
func (v *supervisor) signal(signal syscall.Signal) {
	for _, p := range v.launched {
		if p.Running() {
			_ = syscall.Kill(p.PID(), signal) // it may just have ended
		}
	}
}

// startBridges starts the replicas, unless they are up. It does not wait for them.
func (s *system) startBridges() {
	if s.bridges.isUp() {
		return
	}
	s.bridges.quit = make(chan struct{})
	for replica := range s.replicas {
		call, quit := testkit.Call{Args: []string{"run"}, Config: s.Config, Env: maps.Clone(s.Env)}, s.bridges.quit
		if replica > 0 {
			delete(call.Env, listenEnv)
		}
		s.bridges.loops.Go(func() { s.supervise(call, quit) })
	}
}

func (s *system) supervise(call testkit.Call, quit <-chan struct{}) {
	for p := s.launch(call, quit); p != nil; p = s.launch(call, quit) {
		<-p.Done()
		log := strings.TrimSpace(p.Log())
		s.tell("bridge %d ends with %d: %s", p.PID(), p.Wait(s, timeout), log[strings.LastIndexByte(log, '\n')+1:])
		if strings.Contains(log, "\ngoroutine ") {
			s.Errorf("a bridge has crashed:\n%s", log)
		}
		select {
		case <-quit:
		case <-time.After(restartDelay):
		}
	}
}

// launch starts a process, or returns nil if quit is closed.
func (s *system) launch(call testkit.Call, quit <-chan struct{}) *testkit.Process {
	s.bridges.mu.Lock()
	defer s.bridges.mu.Unlock()
	select {
	case <-quit:
		return nil
	default:
	}
	p := s.Program.Start(unlogged{s.TB}, call)
	s.bridges.launched = append(s.bridges.launched, p)
	s.tell("bridge %d starts", p.PID())
	return p
}

// endBridges ends the replicas with a signal. They stay down until startBridges.
func (s *system) endBridges(signal syscall.Signal) {
	if !s.bridges.isUp() {
		return
	}
	s.bridges.mu.Lock()
	close(s.bridges.quit)
	s.bridges.quit = nil
	s.bridges.signal(signal)
	s.bridges.mu.Unlock()
	for _, p := range s.bridges.processes() {
		p.Wait(s, timeout)
	}
	s.bridges.loops.Wait()
}

// stopBridges is endBridges, and waits until PostgreSQL has noticed.
func (s *system) stopBridges(signal syscall.Signal) {
	s.endBridges(signal)
	s.AwaitSessionsEnded(s)
	s.observe()
	s.tell("the bridges are down")
}

// freezeBridges lets the replicas stand still during do. So nothing is stored between a reading of the stream and its destruction.
func (s *system) freezeBridges(do func()) {
	s.bridges.mu.Lock()
	defer s.bridges.mu.Unlock()
	s.bridges.signal(syscall.SIGSTOP)
	defer s.bridges.signal(syscall.SIGCONT)
	for known := -1; known < len(s.messages); s.observe() { // some may have been on their way
		known = len(s.messages)
	}
	do()
}

// awaitLog waits until a bridge has logged a text, not counting the first processes of the history.
func (s *system) awaitLog(without int, text string) {
	testkit.Eventually(s, timeout, func() bool {
		return slices.ContainsFunc(s.bridges.processes()[without:], func(p *testkit.Process) bool { return strings.Contains(p.Log(), text) })
	}, "a bridge logs %s", text)
}

// hasFinishedFirstStart reads the checkpoint. If two replicas interrupt each other, the winner may adopt the slot, and log no initial copy.
func (s *system) hasFinishedFirstStart() bool {
	bucket, err := s.JS.KeyValue(s.Context(), checkpoints)
	if err != nil {
		return false
	}
	entry, err := bucket.Get(s.Context(), env.Source)
	return err == nil && !strings.Contains(string(entry.Value()), `"phase"`)
}

// startActive starts the replicas, and waits until one streams or polls.
func (s *system) startActive() {
	earlier, activity := len(s.bridges.processes()), "streaming"
	if s.mode.Polls() {
		activity = "polling"
	}
	s.startBridges()
	s.awaitLog(earlier, fmt.Sprintf(`"msg":%q`, activity))
}
