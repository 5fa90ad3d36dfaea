package testkit

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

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

// programsEnv is the environment variable that names a folder of programs which are built already. The Makefile sets it.
const programsEnv = "TEST_PROGRAMS"

// moduleRoot returns the folder of the checkout.
var moduleRoot = sync.OnceValues(func() (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	if err != nil {
		return "", fmt.Errorf("find module %s: %w", module, err)
	}
	return strings.TrimSpace(string(out)), nil
})

// keptDir returns the folder in which the test binaries of a checkout share programs and cluster templates if programsEnv is not set.
func keptDir() (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(root, "bin", "kept")
	return dir, os.MkdirAll(dir, 0o755)
}

// listSources opens every folder of the module. Go's test cache then notices a change in any of their files. It cannot see which of
// them `go build` reads, and would repeat an earlier pass for a broken program.
func listSources() error {
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && path != root && entry.IsDir() && slices.Contains([]string{".git", "bin", "node_modules"}, entry.Name()) {
			return filepath.SkipDir
		}
		return err
	})
}

// build returns the path of a program of this module, and compiles it unless the folder of programsEnv has it.
func build(name, pkg string, flags ...string) (string, error) {
	if err := listSources(); err != nil {
		return "", err
	}
	if dir := os.Getenv(programsEnv); dir != "" {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	} else if len(flags) == 0 {
		return buildKept(name, pkg)
	}
	temp, err := builds()
	if err != nil {
		return "", err
	}
	return compile(filepath.Join(temp.Dir(), name), pkg, flags...)
}

// buildKept compiles a program into keptDir. The go command does not link a program again that is up to date. The test binaries take
// turns, so only the first one links.
func buildKept(name, pkg string) (string, error) {
	dir, err := keptDir()
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, name)
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	return compile(path, pkg)
}

// LinkFlags is the argument of `go build` for a program that tests run. Without debug information it links faster. The variable makes
// it overwrite the buffers that it returns for reuse. make/test.mk has the same flags.
const LinkFlags = "-ldflags=-s -X " + module + "/internal/process/buffers.underTest=1"

func compile(path, pkg string, flags ...string) (string, error) {
	args := append([]string{"build", LinkFlags, "-o", path}, flags...)
	if out, err := exec.Command("go", append(args, module+pkg)...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w: %s", filepath.Base(path), err, strings.TrimSpace(string(out)))
	}
	return path, nil
}
