package testkit

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
)

// Tool runs a program of test/tools in that folder, and decodes the JSON that it prints. Those programs have a module of their own, so that
// applications do not inherit their dependencies.
func Tool[T any](t testing.TB, name string, args ...string) (result T) {
	t.Helper()
	_, here, _, _ := runtime.Caller(0)
	run := exec.CommandContext(t.Context(), "go", append([]string{"run", "./" + name}, args...)...)
	run.Dir, run.Stderr = filepath.Join(here, "../../../test/tools"), t.Output()
	out, err := run.Output()
	if err == nil {
		err = json.Unmarshal(out, &result)
	}
	if err != nil {
		t.Fatalf("%s %s: %v", name, args, err)
	}
	return result
}
