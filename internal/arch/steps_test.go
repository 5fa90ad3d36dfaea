package arch

import (
	"bytes"
	"go/build"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

const root = "../.."

// notRun holds the build tags whose tests no step runs, with the reason. Their files are linted like all others.
var notRun = map[string]string{
	"record": "it writes the fixtures of a release, once",
	"natspy": "it needs a package from PyPI",
}

func TestEveryGoFileIsInAStep(t *testing.T) {
	ci := stepsOf(t, makeLines(t, ".ci/run"))
	long := stepsOf(t, slices.Concat(makeLines(t, "test/long.txt"), makeLines(t, "test/soak.txt")))
	checkLinted(t, slices.Clone(ci))
	checkTested(t, slices.Concat(ci, long))
}

func checkLinted(t *testing.T, steps []step) {
	steps = slices.DeleteFunc(steps, func(s step) bool { return !s.lints })
	for _, f := range goFiles(t) {
		if !slices.ContainsFunc(steps, f.isIn) {
			t.Errorf(".ci/run does not lint %s: add its module or its build tag to make lint", f.path)
		}
	}
}

func checkTested(t *testing.T, steps []step) {
	steps = slices.DeleteFunc(steps, func(s step) bool { return s.lints })
	for i := range steps {
		for tag := range notRun {
			steps[i].context.BuildTags = append(steps[i].context.BuildTags, tag)
		}
	}
	// TestTheTestsOfTheApplicationPassAndLeaveNothing in examples runs this module's tests.
	steps = append(steps, step{dir: "examples/application", targets: []string{"."}, context: build.Default})
	hasTest := regexp.MustCompile(`(?m)^func (Test|Fuzz|Example)`)
	for _, f := range goFiles(t) {
		if strings.HasSuffix(f.path, "_test.go") && hasTest.MatchString(read(t, f.path)) && !slices.ContainsFunc(steps, f.isIn) {
			t.Errorf("nothing runs the tests of %s: add its package or its build tag to .ci/run or test/long.txt", f.path)
		}
	}
}

func TestWorkflowRunsTheStepsOfCI(t *testing.T) {
	want, workflow := makeLines(t, ".ci/run"), makeLines(t, ".github/workflows/ci.yml")
	if want = append(want, "make test-compose"); !slices.Equal(workflow, want) { // it needs Docker
		t.Errorf("the workflow ci runs %q, want %q", workflow, want)
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(path.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// makeLines returns the calls of make in a script, in a list of YAML, or in the last column of a table.
func makeLines(t *testing.T, file string) (lines []string) {
	t.Helper()
	call := regexp.MustCompile(`(?m)^(?:[^#\n]*\| | *- )?(make [^#\n]*)`)
	for _, m := range call.FindAllStringSubmatch(read(t, file), -1) {
		lines = append(lines, strings.TrimSpace(m[1]))
	}
	return lines
}

// step is a call of go test or of the linter.
type step struct {
	lints   bool
	dir     string   // the module that it runs in
	targets []string // packages, patterns or files, relative to dir
	context build.Context
}

// stepsOf asks make what it would do for each line.
func stepsOf(t *testing.T, lines []string) (steps []step) {
	t.Helper()
	// Even with --dry-run, make executes a line that has $(MAKE).
	makefile, included, _ := strings.Cut(read(t, "Makefile"), "\ninclude ")
	for file := range strings.FieldsSeq(included) {
		makefile += "\n" + read(t, file)
	}
	makefile = strings.ReplaceAll(makefile, "$(MAKE)", "make")

	scripts, running := make([]bytes.Buffer, len(lines)), sync.WaitGroup{}
	for i, line := range lines {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", line+" --dry-run --file -")
		cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = root, strings.NewReader(makefile), &scripts[i], t.Output()
		cmd.Env = slices.DeleteFunc(os.Environ(), regexp.MustCompile(`^(MAKE\w*|MFLAGS|EXCEPT|FLAGS|ONLY|PART)=`).MatchString)
		running.Go(func() {
			if err := cmd.Run(); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		})
	}
	running.Wait()
	oneCommandEach := strings.NewReplacer("\\\n", " ", ";", "\n")
	for _, script := range scripts {
		for line := range strings.Lines(oneCommandEach.Replace(script.String())) {
			if s, ok := parseStep(t, line); ok {
				steps = append(steps, s)
			}
		}
	}
	return steps
}

func parseStep(t *testing.T, line string) (s step, ok bool) {
	t.Helper()
	call := regexp.MustCompile(`(?:gotest|\bgo(?: -C \S+)? test|golangci-lint (run))( [^&]*)`).FindStringSubmatch(line)
	if call == nil {
		return s, false
	}
	value := func(prefix, text string) string {
		if m := regexp.MustCompile(prefix + `(\S+)`).FindStringSubmatch(text); m != nil {
			return m[1]
		}
		return ""
	}
	s = step{lints: call[1] != "", dir: path.Clean(value(`\b(?:cd|go -C) `, line)), context: build.Default}
	s.context.CgoEnabled = value("CGO_ENABLED=", line) != "0"
	if arch := value("GOARCH=", line); arch != "" {
		s.context.GOARCH = arch
	}
	tags := value("-tags ", line)
	if s.lints {
		tags += "," + regexp.MustCompile(`build-tags: \[(.*)\]`).FindStringSubmatch(read(t, ".golangci.yml"))[1]
	}
	s.context.BuildTags = strings.Fields(strings.ReplaceAll(tags, ",", " "))
	s.targets = slices.DeleteFunc(strings.Fields(call[2]), func(word string) bool { return !strings.HasPrefix(word, ".") })
	return s, true
}

// goFile is a Go file of any module.
type goFile struct{ path, module string }

func goFiles(t *testing.T) (files []goFile) {
	t.Helper()
	all := tracked(t, root)
	for _, file := range all {
		if _, err := os.Stat(path.Join(root, file)); err != nil || path.Ext(file) != ".go" || strings.Contains(file, "/testdata/") {
			continue
		}
		module := path.Dir(file)
		for module != "." && !slices.Contains(all, module+"/go.mod") {
			module = path.Dir(module)
		}
		files = append(files, goFile{file, module})
	}
	return files
}

// isIn reports whether a step compiles the file.
func (f goFile) isIn(s step) bool {
	return f.module == s.dir && slices.ContainsFunc(s.targets, func(target string) bool {
		switch target := path.Join(s.dir, target); target {
		case f.path: // a file that is named is compiled with any tags
			return true
		case path.Dir(f.path), path.Join(f.module, "..."):
			matches, _ := s.context.MatchFile(path.Split(path.Join(root, f.path)))
			return matches
		}
		return false
	})
}
