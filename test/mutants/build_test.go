//go:build mutants

package mutants_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// build is a folder with tidegate, and with the test programs of packages. They contain all bugs of the table.
type build struct {
	dir string

	mu       sync.Mutex
	compiled map[string]bool
}

// theBuild is shared by the tests. Its folder stays, so that a failure can be repeated by hand.
var theBuild struct {
	sync.Once
	*build
}

func buildWithBugs(t *testing.T) *build {
	t.Helper()
	theBuild.Do(func() { theBuild.build = newBuild(t) })
	if theBuild.build == nil {
		t.Fatal("the bugs could not be planted")
	}
	return theBuild.build
}

func newBuild(t *testing.T) *build {
	repository, err := filepath.Abs(root)
	must(t, err)
	b := &build{dir: filepath.Join(repository, "bin", "mutants"), compiled: map[string]bool{}}
	must(t, os.MkdirAll(b.dir, 0o750))
	copies := map[string]string{}
	for file, text := range plantAll(t, readTable(t)) {
		copied := b.pathOf(file) + ".txt" // so that ./... finds no package here
		copies[filepath.Join(repository, file)] = copied
		must(t, os.WriteFile(copied, []byte(text), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": copies})
	must(t, err)
	must(t, os.WriteFile(b.pathOf("overlay.json"), overlay, 0o600))
	b.goCommand(t, "build", testkit.LinkFlags, "-o", b.dir+"/", "./cmd/tidegate", "./internal/testkit/natsd")
	return b
}

// pathOf returns where the folder keeps what belongs to a path of the repository.
func (b *build) pathOf(path string) string {
	return filepath.Join(b.dir, strings.ReplaceAll(path, "/", "-"))
}

func (b *build) goCommand(t *testing.T, verb string, args ...string) {
	t.Helper()
	cmd := exec.Command("go", append([]string{verb, "-overlay", b.pathOf("overlay.json")}, args...)...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s with the planted bugs: %v\n%s", verb, err, out)
	}
}

// compile builds the test program of a package, once.
func (b *build) compile(t *testing.T, pkg string) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.compiled[pkg] {
		b.goCommand(t, "test", "-c", "-vet=off", "-o", b.pathOf(pkg+".test"), "./"+pkg)
		b.compiled[pkg] = true
	}
}

// run runs the short form of a test of a compiled package, with one bug or, for "", with none.
func (b *build) run(c test, bugName string, flags ...string) (passed bool, output string) {
	flags = append([]string{"-test.short", "-test.failfast", "-test.timeout=5m", "-test.parallel=3", "-test.run=^" + c.name + "$"}, flags...)
	cmd := exec.Command(b.pathOf(c.pkg+".test"), flags...)
	cmd.Dir = filepath.Join(root, c.pkg)
	cmd.Env = append(os.Environ(), "TEST_PROGRAMS="+b.dir, bugEnv+"="+bugName)
	out, err := cmd.CombinedOutput()
	return err == nil, fmt.Sprint(string(out), err)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
