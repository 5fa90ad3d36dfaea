package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
)

// Process is a program that runs in its own process. Its output is logged, and shown if the test fails.
type Process struct {
	name    string
	cmd     *exec.Cmd
	logPath string
	done    chan struct{}
	http    string
}

// startProcess runs a program in the folder temp and in its own process group. It appends the output to <name>.log there.
func startProcess(temp *reaper.Leash, name string, cmd *exec.Cmd) (*Process, error) {
	p := &Process{name: name, cmd: cmd, logPath: filepath.Join(temp.Dir(), name+".log"), done: make(chan struct{})}
	log, err := os.OpenFile(p.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Dir = temp.Dir()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	watchErr := temp.Running(cmd.Process.Pid) // before Wait, because until then the process id cannot be reused
	go func() {
		_ = cmd.Wait()                  // the result is in cmd.ProcessState
		_ = temp.Ended(cmd.Process.Pid) // fails after Release
		close(p.done)
	}()
	if watchErr != nil {
		p.kill()
		return nil, watchErr
	}
	return p, nil
}

// Command starts any program, which gets the environment variables in env and none of PostgreSQL or tidegate. If it still runs when
// the test ends, it is killed.
func Command(t testing.TB, env []string, program string, args ...string) *Process {
	t.Helper()
	temp, err := holdTemp("tidegate-command-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := temp.Release(); err != nil {
			t.Error(err)
		}
	})
	cmd := exec.Command(program, args...)
	cmd.Env = append(cleanEnv(), env...)
	process, err := startProcess(temp, filepath.Base(program), cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { process.finish(t) })
	return process
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed once the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not ended.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Log returns what the process has printed, and what earlier runs in the same folder have printed.
func (p *Process) Log() string {
	text, err := os.ReadFile(p.logPath)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Signal sends a signal. The test fails if the process has already ended.
func (p *Process) Signal(t testing.TB, signal syscall.Signal) {
	t.Helper()
	if err := p.cmd.Process.Signal(signal); err != nil {
		t.Fatalf("send %v to %s: %v", signal, p.name, err)
	}
	if signal == syscall.SIGSTOP { // on a busy machine, its threads work on for a while
		Eventually(t, stopTimeout, p.isFrozen, "%s stops", p.name)
	}
}

// isFrozen reports whether every thread of the process is stopped, or has ended.
func (p *Process) isFrozen() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.cmd.Process.Pid))
	return !slices.ContainsFunc(threads, func(stat string) bool {
		text, err := os.ReadFile(stat)
		return err == nil && !strings.Contains(string(text), ") T ") && !strings.Contains(string(text), ") Z ")
	})
}

// Kill kills the process with SIGKILL and waits until it has ended.
func (p *Process) Kill(t testing.TB) {
	t.Helper()
	p.Signal(t, syscall.SIGKILL)
	p.Wait(t, stopTimeout)
}

// Wait waits until the process has ended and returns its exit code, or -1 if a signal ended it. The test fails if a Deadline of timeout
// passes before.
func (p *Process) Wait(t testing.TB, timeout time.Duration) int {
	t.Helper()
	for deadline := NewDeadline(timeout); !deadline.Passed(1); {
		select {
		case <-p.done:
			return p.cmd.ProcessState.ExitCode()
		case <-time.After(longestPoll):
		}
	}
	t.Fatalf("%s is still running after %v", p.name, timeout)
	return 0
}

// WaitPeakMemory is Wait, but returns the most memory that the process has had, in bytes. Linux may report the test's own instead,
// if that was more when it started the process.
func (p *Process) WaitPeakMemory(t testing.TB, timeout time.Duration) int64 {
	t.Helper()
	p.Wait(t, timeout)
	usage, ok := p.cmd.ProcessState.SysUsage().(*syscall.Rusage)
	if !ok {
		t.Fatalf("the memory of %s is not known", p.name)
	}
	return usage.Maxrss << 10
}

// WaitLog waits until the process has printed text. The test fails after timeout, or as soon as the process ends
// without having printed it.
func (p *Process) WaitLog(t testing.TB, timeout time.Duration, text string) {
	t.Helper()
	Eventually(t, timeout, func() bool {
		over := !p.Running()
		if strings.Contains(p.Log(), text) {
			return true
		}
		if over {
			t.Fatalf("%s ended without printing %q", p.name, text)
		}
		return false
	}, "%s prints %q", p.name, text)
}

// kill kills the process. Unlike Kill, it does not need a test.
func (p *Process) kill() {
	_ = p.cmd.Process.Kill() // it fails only if the process has ended
	<-p.done
}
