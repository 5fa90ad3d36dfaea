package testkit

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
)

// CheckOracle runs an oracle, which is code that judges an outcome, and then its cleanups. The oracle must fail, and each of its failures
// must match the regular expression reason. If reason is empty, it must pass.
func CheckOracle(t testing.TB, reason string, oracle func(testing.TB)) {
	t.Helper()
	r := &failureRecorder{TB: t}
	r.run(func() { oracle(r) })
	for _, cleanup := range slices.Backward(r.cleanups) {
		r.run(cleanup)
	}
	if reason != "" && len(r.failures) == 0 {
		t.Errorf("the oracle passes, want a failure that matches %q", reason)
	}
	for _, failure := range r.failures {
		if reason == "" || !regexp.MustCompile(reason).MatchString(failure) {
			t.Errorf("the oracle fails with %q, want %q", failure, reason)
		}
	}
}

// failureRecorder is a test whose failures do not count.
type failureRecorder struct {
	testing.TB

	mu       sync.Mutex
	failures []string
	cleanups []func()
}

// run gives do a goroutine that FailNow can end.
func (r *failureRecorder) run(do func()) {
	var running sync.WaitGroup
	running.Go(do)
	running.Wait()
}

func (r *failureRecorder) Cleanup(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanups = append(r.cleanups, do)
}

func (r *failureRecorder) Error(args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, fmt.Sprint(args...))
}

func (r *failureRecorder) Failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failures) > 0
}

func (r *failureRecorder) Fail() {
	if !r.Failed() {
		r.Error("no reason")
	}
}

func (r *failureRecorder) FailNow()                          { r.Fail(); runtime.Goexit() }
func (r *failureRecorder) Errorf(format string, args ...any) { r.Error(fmt.Sprintf(format, args...)) }
func (r *failureRecorder) Fatal(args ...any)                 { r.Error(args...); r.FailNow() }
func (r *failureRecorder) Fatalf(format string, args ...any) { r.Errorf(format, args...); r.FailNow() }

// Printing returns a program that prints a text and ends with an exit code, whatever it is asked. It shows an oracle a wrong answer.
func Printing(t testing.TB, code int, text string) *Program {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tidegate")
	syscall.ForkLock.RLock() // a script cannot be run while a forked process has it open for writing
	err := os.WriteFile(path, fmt.Appendf(nil, "#!/bin/sh\ncat <<'END'\n%s\nEND\nexit %d\n", text, code), 0o700)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	return ProgramAt(t, path)
}
