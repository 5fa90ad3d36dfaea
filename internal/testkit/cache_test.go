package testkit_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Go repeats the result of a test unless a file has changed that the test has opened. It cannot see what a child process reads.
func TestCachedResultDependsOnTheSourceOfTheProgram(t *testing.T) {
	log := filepath.Join(t.TempDir(), "opened")
	run := exec.Command(testkit.Self(t).Path(), "-test.run=^TestProgramRunsToItsEnd$", "-test.testlogfile="+log)
	if output, err := run.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	opened, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(opened), "/internal/bridge/wal/pipeline\n") {
		t.Errorf("a change of the main loop would leave the result in the cache; the test has opened:\n%s", opened)
	}
}
