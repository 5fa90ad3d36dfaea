package testkit

import (
	"os"
	"testing"
)

// Self returns the running test binary as a program, for a test whose own code has to run in processes that can be killed. TestMain
// decides by an environment variable whether to run that code or the tests.
func Self(t testing.TB) *Program {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return &Program{path: path}
}
