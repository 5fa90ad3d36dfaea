package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// newRepository makes a repository with a table the working directory. Its pieces append words to bin/ran.
func newRepository(t *testing.T, rows ...string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for _, file := range []string{"main.go", "README.md", "docs/guide.md", "docs/images/map.png", "test/a/a_test.go", "test/ab/ab_test.go"} {
		write(t, file, "")
	}
	write(t, ".gitignore", "/bin/")
	write(t, gate.tablePath(), "# a comment\n\n"+strings.Join(rows, "\n"))
	mustGit(t, "init")
	commit(t)
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}

func mustGit(t *testing.T, args ...string) []string {
	t.Helper()
	lines, err := git(args...)
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

func commit(t *testing.T) string {
	t.Helper()
	mustGit(t, "add", "--all")
	mustGit(t, "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false", "commit", "--allow-empty", "--message", "change")
	return mustGit(t, "rev-parse", "--short=8", "HEAD")[0]
}

// outcome is what a run must do.
type outcome struct {
	ran    string // the words that its pieces append
	fails  bool
	prints []string // regular expressions
}

func expect(t *testing.T, o options, want outcome) {
	t.Helper()
	if o.limit == 0 {
		o.limit = time.Hour
	}
	write(t, "bin/ran", "")
	var out strings.Builder
	if err := run(t.Context(), o, &out); (err != nil) != want.fails {
		t.Errorf("error %v, want one: %v", err, want.fails)
	}
	words, _ := os.ReadFile("bin/ran")
	if ran := strings.Join(strings.Fields(string(words)), " "); ran != want.ran {
		t.Errorf("ran %q, want %q", ran, want.ran)
	}
	for _, pattern := range want.prints {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out.String()) {
			t.Errorf("no line matches %q:\n%s", pattern, &out)
		}
	}
}

func TestRunGoesOnAfterAFailureAndRepeatsOnlyThat(t *testing.T) {
	newRepository(t, "a | 1 | | | echo a >>bin/ran; echo why; test -e bin/fixed", "b | 1 | | | echo b >>bin/ran")
	at := commit(t)
	expect(t, options{list: true}, outcome{prints: []string{"^a +not run +never"}})
	expect(t, options{}, outcome{ran: "a b", fails: true, prints: []string{"^a +failed +never.*bin/long/a.log", "^b +passed +" + at + "  ", "^1 passed, 1 failed"}})
	if log, err := os.ReadFile("bin/long/a.log"); string(log) != "why\n" {
		t.Errorf("the log is %q (%v)", log, err)
	}
	write(t, "bin/fixed", "")
	expect(t, options{}, outcome{ran: "a", prints: []string{"^2 passed, 0 failed"}})
	expect(t, options{}, outcome{})
}

func TestFailureOutweighsAnEarlierPassOfTheSameCode(t *testing.T) {
	newRepository(t, "a | 1 | | | echo a >>bin/ran; test ! -e bin/broken")
	at := commit(t)
	expect(t, options{}, outcome{ran: "a"})
	write(t, "bin/broken", "")
	expect(t, options{again: true}, outcome{ran: "a", fails: true, prints: []string{"^a +failed +" + at}})
	expect(t, options{}, outcome{ran: "a", fails: true})
}

func TestChangeMakesStaleOnlyWhatDependsOnIt(t *testing.T) {
	newRepository(t, "a | 1 | test/a | | echo a >>bin/ran", "guide | 1 | docs/guide.md | | echo guide >>bin/ran", "all | 1 | . | | echo all >>bin/ran")
	expect(t, options{}, outcome{ran: "a guide all"})
	for _, c := range []struct{ file, ran string }{
		{"main.go", "a guide all"},
		{"new.sql", "a guide all"},
		{"README.md", ""},
		{"docs/images/map.png", ""},
		{"docs/guide.md", "guide"},
		{"test/a/a_test.go", "a all"},
		{"test/ab/ab_test.go", "all"},
	} {
		t.Log(c.file)
		write(t, c.file, "changed")
		commit(t)
		expect(t, options{}, outcome{ran: c.ran})
	}
	write(t, gate.tablePath(), "a | 1 | test/a | | echo other >>bin/ran\nall | 1 | . | | echo all >>bin/ran")
	expect(t, options{}, outcome{ran: "other"})
}

func TestPassWithChangesDoesNotCountForTheCommit(t *testing.T) {
	for name, change := range map[string]func(*testing.T){
		"edited":    func(t *testing.T) { write(t, "main.go", "changed") },
		"untracked": func(t *testing.T) { write(t, "new.go", "") },
		"deleted":   func(*testing.T) { os.Remove("main.go") },
	} {
		t.Run(name, func(t *testing.T) {
			newRepository(t, "a | 1 | | | echo a >>bin/ran")
			at := commit(t)
			change(t)
			expect(t, options{}, outcome{ran: "a", prints: []string{"^a +passed +" + at + " with changes"}})
			mustGit(t, "add", "--all")
			mustGit(t, "reset", "--hard")
			expect(t, options{list: true}, outcome{prints: []string{"^a +stale +" + at + " with changes"}})
		})
	}
}

func TestPassDoesNotCountIfTheCodeChangesMeanwhile(t *testing.T) {
	newRepository(t, "a | 1 | | | echo a >>bin/ran; echo changed >main.go")
	expect(t, options{}, outcome{ran: "a", fails: true})
	mustGit(t, "reset", "--hard")
	expect(t, options{list: true}, outcome{prints: []string{"^a +not run"}})
}

func TestRowsAndPartsAreChosenByName(t *testing.T) {
	newRepository(t, "a | 3 | | | printenv PART >>bin/ran", "b | 1 | | Docker | echo b$ONLY$PART >>bin/ran")
	t.Setenv("ONLY", "inherited")
	t.Setenv("PART", "inherited")
	expect(t, options{matrix: true}, outcome{prints: []string{`^\["a-1","a-2","a-3","b"\]$`}})
	expect(t, options{names: []string{"a-2", "c"}}, outcome{fails: true})
	expect(t, options{names: []string{"a-2"}}, outcome{ran: "2/3"})
	expect(t, options{}, outcome{ran: "1/3 3/3", prints: []string{"^b +not run.*needs Docker", "^3 passed, 0 failed, 0 stale, 1 not run"}})
	expect(t, options{names: []string{"b", "a"}, again: true}, outcome{ran: "b 2/3 1/3 3/3"})
}

func TestSlowPieceGetsAWarning(t *testing.T) {
	newRepository(t, "a | 1 | | | true")
	expect(t, options{limit: time.Nanosecond}, outcome{prints: []string{"^a +passed.*WARNING"}})
}

func TestInterruptEndsThePieceAndTheNextRunResumes(t *testing.T) {
	newRepository(t, "a | 1 | | | echo a >>bin/ran", "b | 1 | | | echo b >>bin/ran; test -e bin/resumed || { sleep 600 >bin/pipe & wait; }", "c | 1 | | | echo c >>bin/ran")
	write(t, "bin/ran", "")
	if err := syscall.Mkfifo("bin/pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ended := make(chan error)
	go func() { ended <- run(ctx, options{}, io.Discard) }()
	pipe, err := os.Open("bin/pipe") // returns when the piece's child has opened it too
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	interrupt()
	if _, err := io.ReadAll(pipe); err != nil { // returns when that child has ended
		t.Fatal(err)
	}
	if err := <-ended; err == nil {
		t.Error("an interrupted run has succeeded")
	}
	expect(t, options{list: true}, outcome{prints: []string{"^1 passed, 0 failed, 0 stale, 2 not run"}})
	write(t, "bin/resumed", "")
	expect(t, options{}, outcome{ran: "b c"})
}

func TestWrongTableIsRefused(t *testing.T) {
	newRepository(t)
	for _, table := range []string{
		"a | 1 | true",
		"a | 1 | | |",
		"a | 0 | | | true",
		"a | 1 | test/gone | | true",
		"a | 1 | | | true\na | 2 | | | true",
		"a | 2 | | | true\na-2 | 1 | | | true",
	} {
		write(t, gate.tablePath(), table)
		if _, err := gate.readTable(); err == nil {
			t.Errorf("%q is accepted", table)
		}
	}
}

func TestTableOfTheProjectCanBeRead(t *testing.T) {
	const mostJobs = 256 // in the matrix of a workflow
	t.Chdir("../../..")
	for _, s := range []suite{gate, soak} {
		if pieces, err := s.readTable(); err != nil || len(pieces) == 0 || len(pieces) > mostJobs/2 {
			t.Errorf("%s has %d pieces: %v", s, len(pieces), err)
		}
	}
}

func TestRunBeginsWithWhatHasGoneLongestWithoutAPass(t *testing.T) {
	newRepository(t, "a | 4 | | | printenv PART >>bin/ran")
	expect(t, options{names: []string{"a-3"}}, outcome{ran: "3/4"})
	expect(t, options{names: []string{"a-1"}}, outcome{ran: "1/4"})
	write(t, "main.go", "changed")
	expect(t, options{}, outcome{ran: "2/4 4/4 3/4 1/4"})
}

func TestSoakKeepsItsOwnRecords(t *testing.T) {
	newRepository(t, "a | 1 | | | echo gate >>bin/ran")
	expect(t, options{}, outcome{ran: "gate"})
	write(t, soak.tablePath(), "a | 1 | | | echo soak >>bin/ran; false")
	expect(t, options{soak: true}, outcome{ran: "soak", fails: true, prints: []string{"bin/soak/a.log"}})
	expect(t, options{}, outcome{})
}
