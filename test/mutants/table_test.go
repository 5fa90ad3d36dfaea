// Package mutants_test plants bugs in the code that decides about rows, and checks that a short test notices each. The bugs are in testdata.
//
// `make test-all` checks that the table still fits the code. `make mutants` also shows that the simulation's random histories, and the
// bridge's own verification, notice some of the bugs.
//
// Bugs survive where all fixtures are alike, so prefer a change of the shared fixture to a test for one bug. For example, put the same row
// into a second outbox, stop the bridge, or test a retention on both sides of its limit. If two guards hide each other, test each alone,
// and keep both.
package mutants_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// root is the root of the repository.
const root = "../.."

// bug is an edit of one function, or of one constant.
type bug struct {
	name string
	// file is relative to root. It contains right once, apart from the indentation of lines.
	file         string
	right, wrong string
	// caughtBy fails if the bug is planted.
	caughtBy test
}

// test names a test function, and the folder of its package relative to root.
type test struct{ pkg, name string }

func readTable(t *testing.T) (bugs []bug) {
	t.Helper()
	files, _ := filepath.Glob("testdata/*.txt")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for entry := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
			if strings.HasPrefix(entry, "#") {
				continue
			}
			b, err := parseBug(entry)
			if err != nil {
				t.Fatalf("%s: %v:\n%s", file, err, entry)
			}
			bugs = append(bugs, b)
		}
	}
	return bugs
}

// parseBug reads an entry of the table: "file: name", then lines that begin with "-" for the right text, with "+" for the wrong one, and
// with "=" for "package:test".
func parseBug(entry string) (b bug, err error) {
	lines := strings.Split(entry, "\n")
	b.file, b.name, _ = strings.Cut(lines[0], ": ")
	var right, wrong []string
	for _, line := range lines[1:] {
		switch sign, text, _ := strings.Cut(line, " "); sign {
		case "-":
			right = append(right, text)
		case "+":
			wrong = append(wrong, text)
		case "=":
			b.caughtBy.pkg, b.caughtBy.name, _ = strings.Cut(text, ":")
		default:
			return b, fmt.Errorf("line %q begins with none of - + =", line)
		}
	}
	b.right, b.wrong = strings.Join(right, "\n"), strings.Join(wrong, "\n")
	if b.name == "" || b.right == "" {
		return b, errors.New("the bug has no name, or replaces no text")
	}
	return b, nil
}

// TestTheTableFitsTheCode compiles nothing, so .ci/run can afford it. It is no part of `make test`, where it would notice every edit of
// these lines without testing any behaviour.
func TestTheTableFitsTheCode(t *testing.T) {
	bugs := readTable(t)
	plantAll(t, bugs)
	names := map[string]bool{}
	for _, b := range bugs {
		if names[b.name] {
			t.Errorf("two bugs are named %q", b.name)
		}
		names[b.name] = true
		if !b.caughtBy.exists() {
			t.Errorf("%s: package %q has no test %q", b.name, b.caughtBy.pkg, b.caughtBy.name)
		}
	}
}

func (c test) exists() bool {
	files, _ := filepath.Glob(filepath.Join(root, c.pkg, "*_test.go"))
	for _, file := range files {
		if text, _ := os.ReadFile(file); strings.Contains(string(text), "\nfunc "+c.name+"(t *testing.T)") {
			return true
		}
	}
	return false
}
