// Command gotest runs `go test` with its arguments, and prints what that would print. If TEST_TIMES names a file, it appends a line for
// each test: seconds, package and name. The seconds include those of parallel subtests, which `go test` leaves out.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/tidegate-cdc/tidegate/"

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "go test:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	times := io.Discard
	if path := os.Getenv("TEST_TIMES"); path != "" {
		file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		defer file.Close()
		times = file
	}
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = report(events, os.Stdout, times, slices.Contains(args, "-v"))
	return errors.Join(err, cmd.Wait())
}

// event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// test is a test that has not passed so far, or with an empty name the package itself.
type test struct {
	output   strings.Builder
	subtests float64 // seconds
}

// report prints each package when it has ended, with the output of the tests that have failed or never ended.
func report(events io.Reader, out, times io.Writer, verbose bool) error {
	packages := map[string]map[string]*test{}
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		var e event
		switch {
		case json.Unmarshal(line, &e) != nil:
			fmt.Fprintf(out, "%s", line)
		case e.Package == "" || verbose && e.Action == "output": // the compiler's output has no package
			fmt.Fprint(out, e.Output)
		default:
			if packages[e.Package] == nil {
				packages[e.Package] = map[string]*test{}
			}
			record(packages[e.Package], e, out, times)
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func record(tests map[string]*test, e event, out, times io.Writer) {
	if tests[e.Test] == nil {
		tests[e.Test] = &test{}
	}
	t := tests[e.Test]
	switch {
	case e.Action == "output" && !strings.HasPrefix(e.Output, "=== ") && e.Output != "PASS\n":
		t.output.WriteString(e.Output)
	case e.Action != "pass" && e.Action != "fail" && e.Action != "skip":
	case e.Test == "":
		var text strings.Builder
		for _, name := range slices.Sorted(maps.Keys(tests))[1:] {
			if e.Action == "fail" {
				fmt.Fprintf(&text, "=== NAME  %s\n%s", name, withReason(name, tests[name].output.String()))
			}
		}
		fmt.Fprint(out, text.String()+t.output.String()) // one write, because several runs may share the terminal
	default:
		seconds := max(e.Elapsed, t.subtests)
		if parent := parentOf(tests, e.Test); parent != nil {
			parent.subtests += seconds
		} else {
			fmt.Fprintf(times, "%6.1f s  %s  %s\n", seconds, strings.TrimPrefix(e.Package, module), e.Test)
		}
		if e.Action != "fail" {
			delete(tests, e.Test)
		}
	}
}

// saidByTest matches a line of t.Error or t.Log.
var saidByTest = regexp.MustCompile(`^\s*\w+_test\.go:\d+: `)

// withReason repeats at the end of a long output what the test itself has said first, which the logs of its servers would hide.
func withReason(name, output string) string {
	const repeated, long = 10, 30
	lines := slices.Collect(strings.Lines(output))
	if len(lines) < long {
		return output
	}
	lines = lines[max(0, slices.IndexFunc(lines, saidByTest.MatchString)):]
	return output + name + " has said:\n" + strings.Join(lines[:min(repeated, len(lines))], "")
}

// parentOf returns the test that has started a subtest, or nil. A subtest's own name may have slashes.
func parentOf(tests map[string]*test, name string) *test {
	for i := strings.LastIndexByte(name, '/'); i > 0; i = strings.LastIndexByte(name[:i], '/') {
		if parent := tests[name[:i]]; parent != nil {
			return parent
		}
	}
	return nil
}
