package recipes_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// shell runs the commands of a page in a folder of its own.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func newShell(t *testing.T, env ...string) *shell {
	t.Helper()
	s := &shell{t: t, dir: t.TempDir()}
	s.env = append([]string{"WORK=" + s.dir, "PATH=" + s.dir + ":" + os.Getenv("PATH"), "TIDEGATE_HTTP_LISTEN=127.0.0.1:0"}, env...)
	s.link(testkit.Binary(t).Path(), "tidegate")
	return s
}

// link makes a file appear in the folder, which is also in PATH.
func (s *shell) link(target, name string) {
	s.t.Helper()
	if err := os.Symlink(target, filepath.Join(s.dir, name)); err != nil {
		s.t.Fatal(err)
	}
}

func (s *shell) write(name, text string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// start starts commands. They end at the first that fails.
func (s *shell) start(commands string) *testkit.Process {
	s.t.Helper()
	return testkit.Command(s.t, s.env, "bash", "-e", "-o", "pipefail", "-c", "cd \"$WORK\"\n"+commands)
}

// finish waits for commands that must succeed, and returns their output.
func (s *shell) finish(p *testkit.Process) string {
	s.t.Helper()
	if code := p.Wait(s.t, 3*time.Minute); code != 0 {
		s.t.Fatalf("exit code %d:\n%s", code, p.Log())
	}
	return p.Log()
}

func (s *shell) run(commands string) string {
	s.t.Helper()
	return s.finish(s.start(commands))
}
