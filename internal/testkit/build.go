package testkit

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
)

const module = "github.com/tidegate-cdc/tidegate"

// builds holds the folder of the programs that this test binary has built.
var builds = sync.OnceValues(func() (*reaper.Leash, error) {
	temp, err := holdTemp("tidegate-bin-")
	if err == nil {
		shared.add(temp.Release)
	}
	return temp, err
})

// build compiles a program of this module and returns its path. Thanks to Go's build cache, it is fast from the second
// test binary on.
func build(name, pkg string, flags ...string) (string, error) {
	temp, err := builds()
	if err != nil {
		return "", err
	}
	path := filepath.Join(temp.Dir(), name)
	args := append([]string{"build", "-ldflags=-s", "-o", path}, flags...) // without debug information it links faster
	if out, err := exec.Command("go", append(args, module+pkg)...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w: %s", name, err, strings.TrimSpace(string(out)))
	}
	return path, nil
}
