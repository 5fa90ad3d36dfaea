package incidents_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

const timeout = time.Minute

// system is the installation in which an incident happens: servers, an application that writes, and the bridge, run like a service of
// this machine.
type system struct {
	*testing.T
	*env.System
	bridge      *testkit.Process
	writer      *load.Writer
	dir         string // the operator's working directory, with tidegate.yaml
	requestFile string // the file in which a shim writes its request
	env         []string

	standby     *testkit.PG // nil: there is none
	losesEvents bool        // the source has lost events that were published
}

// shim replaces a command that does not exist on this machine, systemctl or nats: it writes a request for the test, and waits until the
// test has carried it out.
const shim = `#!/bin/sh
echo "${0##*/} $*" > "$SHIMS/request.part" && mv "$SHIMS/request.part" "$SHIMS/request"
while [ -e "$SHIMS/request" ]; do sleep 0.05; done
`

func newSystem(t *testing.T, i *incident) *system {
	t.Helper()
	o := i.options
	if i.version != "" {
		o.Postgres = append(o.Postgres, testkit.BinDir(binDir(t, i.version)))
	}
	s := &system{T: t, System: env.New(t, o), dir: t.TempDir()}
	if i.standby {
		s.standby = s.AddStandby(t)
	}
	bin, err := pgcluster.FindBinaries()
	if err != nil {
		t.Fatal(err)
	}
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	listen := fmt.Sprint("127.0.0.1:", port) // where tidegate status queries the bridge
	s.Env = map[string]string{"TIDEGATE_HTTP_LISTEN": listen}
	shims := t.TempDir()
	s.requestFile = filepath.Join(shims, "request")
	for path, file := range map[string]struct {
		text string
		mode os.FileMode
	}{
		filepath.Join(s.dir, "tidegate.yaml"): {s.Config, 0o600},
		filepath.Join(shims, "systemctl"):     {shim, 0o700},
		filepath.Join(shims, "nats"):          {shim, 0o700},
	} {
		if err := os.WriteFile(path, []byte(file.text), file.mode); err != nil {
			t.Fatal(err)
		}
	}
	s.env = []string{
		"PATH=" + strings.Join([]string{shims, filepath.Dir(s.Program.Path()), bin, "/usr/bin", "/bin"}, ":"),
		"HOME=" + s.dir, "SHIMS=" + shims, "DATABASE_URL=" + s.URL, "TIDEGATE_HTTP_LISTEN=" + listen,
	}
	s.bridge = s.Start(t)
	if s.standby != nil && !s.Mode.Polls() {
		s.PG.AwaitSlot(t, s.standby, "tidegate")
	}
	s.writer = load.Write(t, s.URL, 100, 1)
	s.AwaitStored(t, 300)
	return s
}

// follow runs the commands of a page line by line, and checks their exit codes.
func (s *system) follow(p page) {
	s.Helper()
	previous := ""
	for _, c := range p.commands {
		began := time.Now()
		out, code := s.runLine(fillIn(c.text, previous))
		previous = out
		s.Logf("$ %s\n%sexit code %d after %.1f s", c.text, out, code, time.Since(began).Seconds())
		if want := s.exitCode(c); code != want {
			s.Fatalf("%s: %q ended with %d, and not %d", p.name, c.text, code, want)
		}
		if s.Mode.Polls() && strings.Contains(c.text, "# waits until") { // verify waits only for a slot
			s.AwaitConfirmed(s.T, timeout)
		}
	}
}

// runLine runs one line of a page, and carries out the requests of its shims.
func (s *system) runLine(line string) (out string, code int) {
	s.Helper()
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir, cmd.Env = s.dir, s.env
	var text strings.Builder
	cmd.Stdout, cmd.Stderr = &text, &text
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = cmd.Wait() // the caller checks the exit code
	}()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(testkit.Patience(2 * time.Minute))
	for {
		select {
		case <-done:
			return text.String(), cmd.ProcessState.ExitCode()
		case <-deadline:
			_ = cmd.Process.Kill()
			<-done
			s.Fatalf("%q does not end:\n%s", line, text.String())
		case <-tick.C:
			s.handleRequest()
		}
	}
}

// handleRequest carries out a pending request.
func (s *system) handleRequest() {
	s.Helper()
	request, err := os.ReadFile(s.requestFile)
	if err != nil {
		return
	}
	switch words := strings.Fields(string(request)); strings.Join(words[:min(3, len(words))], " ") {
	case "systemctl stop tidegate":
		if s.bridge.Running() {
			env.Stop(s.T, s.bridge)
		}
	case "systemctl start tidegate":
		s.bridge = s.Launch(s.T)
	case "nats stream edit":
		s.editStream(words[3:])
	default:
		s.Errorf("the test cannot carry out %q", words)
	}
	if err := os.Remove(s.requestFile); err != nil {
		s.Fatal(err)
	}
}

// awaitSymptoms waits until the page's symptoms appear in the log of the bridge or in the output of tidegate status.
func (s *system) awaitSymptoms(p page) {
	s.Helper()
	for _, line := range p.symptoms {
		testkit.Eventually(s.T, timeout, func() bool {
			if shows(s.bridge.Log(), line) {
				return true
			}
			status, _ := s.runLine("tidegate status")
			return shows(status, line)
		}, "the bridge or tidegate status prints %s", line)
	}
}

// awaitExit waits until the bridge ends, and requires an exit code.
func (s *system) awaitExit(code int) {
	s.Helper()
	if got := s.bridge.Wait(s.T, timeout); got != code {
		s.Fatalf("the bridge ended with %d, and not %d:\n%s", got, code, s.bridge.Log())
	}
}

// isResolved reports whether the only faults are events that the database has lost, and whether there are some if it has.
func (s *system) isResolved(report audit.Report) bool {
	hasExtra := report.Extra > 0
	report.Extra = 0
	return hasExtra == s.losesEvents && report.Clean()
}

// checkResolved checks that nothing is missing or stored twice, and that verify finds the same.
func (s *system) checkResolved() {
	s.Helper()
	s.awaitRows(100)
	s.writer.End()
	if s.Mode.Polls() {
		s.AwaitConfirmed(s.T, timeout)
	}
	var report *audit.Report
	testkit.Drain(s.T, timeout, func() int {
		report = s.Compare(s.T)
		return report.Missing
	}, "every row is stored")
	if !s.isResolved(*report) {
		s.Fatal(report)
	}
	s.Log(report)
	if s.Mode == env.Delete {
		return
	}
	want, extra := 0, regexp.MustCompile(fmt.Sprintf(`extra +%d\b`, report.Extra))
	if s.losesEvents {
		want = 3
	}
	if out, code := s.runLine("tidegate verify --all"); code != want || !extra.MatchString(out) {
		s.Errorf("verify exited with code %d, want %d and %d extra messages:\n%s", code, want, report.Extra, out)
	}
}
