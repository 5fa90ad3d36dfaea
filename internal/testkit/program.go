package testkit

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/template"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// Program is a compiled tidegate.
type Program struct {
	path string
	// foreign is set if it may have been built from other sources.
	foreign bool
}

// Binary builds tidegate, once per test binary. If the test runs with the race detector, so does tidegate, and a race
// fails the test.
func Binary(t testing.TB) *Program {
	t.Helper()
	build := plainBinary
	if Race {
		build = raceBinary
	}
	return program(t, build)
}

// PlainBinary builds tidegate without the race detector, for tests that measure memory or time.
func PlainBinary(t testing.TB) *Program {
	t.Helper()
	return program(t, plainBinary)
}

// Build builds another program of this module, such as "/test/upgrade/consumer".
func Build(t testing.TB, pkg string) *Program {
	t.Helper()
	return program(t, func() (string, error) { return build(filepath.Base(pkg), pkg) })
}

// ProgramAt returns a program that is built already, such as an earlier release.
func ProgramAt(t testing.TB, path string) *Program {
	t.Helper()
	p := program(t, func() (string, error) { return filepath.Abs(path) })
	p.foreign = true
	return p
}

var (
	plainBinary = sync.OnceValues(func() (string, error) { return build("tidegate", "/cmd/tidegate") })
	raceBinary  = sync.OnceValues(func() (string, error) { return build("tidegate-race", "/cmd/tidegate", "-race") })
)

func program(t testing.TB, build func() (string, error)) *Program {
	t.Helper()
	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return &Program{path: path}
}

// Path returns the path of the executable.
func (p *Program) Path() string { return p.path }

// Call describes how to start a program.
type Call struct {
	Args []string
	// Env is added to the environment, which contains no variables of tidegate or PostgreSQL. Unless Env sets
	// TIDEGATE_HTTP_LISTEN, the program gets a free port.
	Env map[string]string
	// Config is the text of a configuration file, passed with --config. If it is empty, no file is passed.
	Config string
}

// Start starts the program. If it still runs when the test ends, it is killed.
func (p *Program) Start(t testing.TB, call Call) *Process {
	t.Helper()
	temp, err := holdTemp("tidegate-run-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := temp.Release(); err != nil {
			t.Error(err)
		}
	})
	args := call.Args
	if call.Config != "" {
		path := filepath.Join(temp.Dir(), "tidegate.yaml")
		writeFile(t, path, call.Config)
		args = append(slices.Clone(args), "--config", path)
	}
	http := call.Env["TIDEGATE_HTTP_LISTEN"]
	if http == "" {
		http = "127.0.0.1:" + strconv.Itoa(freePort(t))
	}
	cmd := exec.Command(p.path, args...)
	cmd.Env = append(cleanEnv(), "TIDEGATE_HTTP_LISTEN="+http)
	if p.VerifiesOften() && slices.Contains(args, "run") {
		cmd.Env = append(cmd.Env, "TIDEGATE_SLOT_VERIFY_INTERVAL=1s")
	}
	for _, name := range slices.Sorted(maps.Keys(call.Env)) {
		cmd.Env = append(cmd.Env, name+"="+call.Env[name])
	}
	process, err := startProcess(temp, "tidegate", cmd)
	if err != nil {
		t.Fatal(err)
	}
	process.http = http
	for _, arg := range args { // a monitor has its own address, and reads the bridge's status at the other one
		if own, is := strings.CutPrefix(arg, "--monitor-listen="); is {
			process.http = own
		}
	}
	t.Cleanup(func() { process.finish(t) })
	return process
}

// Run runs the program to its end and returns its exit code and output. The test fails after timeout.
func (p *Program) Run(t testing.TB, timeout time.Duration, call Call) (code int, output string) {
	t.Helper()
	process := p.Start(t, call)
	code = process.Wait(t, timeout)
	return code, process.Log()
}

// finish kills the process at the end of a test. The test fails if the process had a data race.
func (p *Process) finish(t testing.TB) {
	p.kill()
	log := p.Log()
	if strings.Contains(log, "WARNING: DATA RACE") {
		t.Errorf("%s has a data race", p.name)
	}
	if forbiddenAlarm != "" {
		wantNoAlarm(t, log)
	}
	if t.Failed() {
		t.Logf("the end of the output of %s %v:\n%s", p.name, p.cmd.Args[1:], tail(log, shownLines))
	}
}

// ConfigText fills in a configuration template (text/template). All values that it names must be given.
func ConfigText(t testing.TB, text string, values any) string {
	t.Helper()
	parsed, err := template.New("tidegate.yaml").Option("missingkey=error").Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := parsed.Execute(&out, values); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// ConfigFile writes the result of ConfigText to a temporary file and returns its path.
func ConfigFile(t testing.TB, text string, values any) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tidegate.yaml")
	writeFile(t, path, ConfigText(t, text, values))
	return path
}

func writeFile(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func freePort(t testing.TB) int {
	t.Helper()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// cleanEnv returns this process's environment without the variables of tidegate and PostgreSQL. It also leaves out GOGC, which the Makefile
// raises for the tests: a program is tested with the memory that it has by default.
func cleanEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return strings.HasPrefix(entry, "TIDEGATE_") || strings.HasPrefix(entry, "PG") || strings.HasPrefix(entry, "GOGC=")
	})
}
