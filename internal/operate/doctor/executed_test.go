package doctor_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var (
	builtAt  sync.Map // file:line by the address of a step's text, because several places build the same text
	executed sync.Map // set of file:line

	buildsSQL = regexp.MustCompile(`(\bstep\(|\{|\bKind:)\s*SQL,.*`)
	// Only some releases have output_plugin_libraries.
	notExecutable = regexp.MustCompile(`^server\.go:.*output_plugin_libraries`)
)

// TestMain fails a run of all tests if the package builds an SQL step in a place from which no test executed one.
func TestMain(m *testing.M) {
	doctor.OnStep(func(step doctor.Step) {
		_, file, line, _ := runtime.Caller(2)
		builtAt.Store(unsafe.StringData(step.Text), fmt.Sprintf("%s:%d", filepath.Base(file), line))
	})
	testkit.Main(m)
	for _, filter := range []string{"test.run", "test.skip", "test.list"} {
		if flag.Lookup(filter).Value.String() != "" {
			return
		}
	}
	if err := checkAllExecuted(); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
}

func markExecuted(step doctor.Step) {
	if place, ok := builtAt.Load(unsafe.StringData(step.Text)); ok {
		executed.Store(place, true)
	}
}

func checkAllExecuted() error {
	files, err := filepath.Glob("*.go")
	if err != nil {
		return err
	}
	var left []string
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		for _, at := range buildsSQL.FindAllIndex(text, -1) {
			place := fmt.Sprintf("%s:%d", file, 1+strings.Count(string(text[:at[0]]), "\n"))
			line := place + ": " + string(text[at[0]:at[1]])
			if _, ok := executed.Load(place); !ok && !notExecutable.MatchString(line) {
				left = append(left, line)
			}
		}
	}
	if len(left) > 0 {
		return fmt.Errorf("no test executed these SQL steps; add a fixCase for each:\n%s", strings.Join(left, "\n"))
	}
	return nil
}
