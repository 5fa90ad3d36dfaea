package testkit

import (
	"os"
	"testing"
)

// longEnv is the environment variable that asks for the long forms of tests.
const longEnv = "TEST_LONG"

// IsLong reports whether the long forms of tests are asked for. -short overrules the environment.
func IsLong() bool { return os.Getenv(longEnv) == "1" && !testing.Short() }

// Long marks a test that runs only on request, because it takes long and a quicker test checks the same promise.
func Long(t testing.TB) {
	t.Helper()
	if !IsLong() {
		t.Skip("a long test: set " + longEnv + "=1, or run make long")
	}
}

// Repeats returns how many seeds or iterations a test runs in the form that is asked for.
func Repeats(short, long int) int {
	if IsLong() {
		return long
	}
	return short
}

// RealClock marks a test that must wait for seconds of a real clock, and says for what. -short, and so `make test`, leaves it out.
func RealClock(t testing.TB, awaited string) {
	t.Helper()
	if testing.Short() {
		t.Skip("waits for " + awaited)
	}
}

// Heavy marks a test that takes more than a second of CPU time, and that no planted bug needs. -short, and so `make test`, leaves it out.
// CI runs it.
func Heavy(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("a heavy test: run it without -short")
	}
}
