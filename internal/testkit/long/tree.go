package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

// tree is the working tree at one moment, without the files that git ignores.
type tree struct {
	commit  string
	sums    map[string][sha256.Size]byte // by path
	changed []string                     // the paths that differ from the commit
}

func readTree() (*tree, error) {
	head, err1 := git("rev-parse", "--short=8", "HEAD")
	tracked, err2 := git("ls-files", "-z")
	untracked, err3 := git("ls-files", "-z", "--others", "--exclude-standard")
	edited, err4 := git("diff", "-z", "--name-only", "--no-renames", "HEAD")
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return nil, err
	}
	t := &tree{commit: head[0], sums: map[string][sha256.Size]byte{}, changed: slices.Concat(edited, untracked)}
	for _, file := range slices.Concat(tracked, untracked) {
		content, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) { // its deletion is not staged yet
			continue
		} else if err != nil {
			return nil, err
		}
		t.sums[file] = sha256.Sum256(content)
	}
	return t, nil
}

// git returns the lines or paths that a command of git prints.
func git(args ...string) ([]string, error) {
	var complaint strings.Builder
	cmd := exec.Command("git", args...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(complaint.String()))
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 || r == '\n' }), nil
}

// version identifies the code that a piece runs on.
type version struct {
	Commit string
	Dirty  bool   // a file that the piece depends on differs from the commit
	Sum    string // of these files and of the command. It alone decides whether a pass still counts.
}

func (v version) String() string {
	if v.Dirty {
		return v.Commit + " with changes"
	}
	return v.Commit
}

func (t *tree) versionOf(p piece) version {
	sum := sha256.New()
	fmt.Fprintln(sum, p.command)
	for _, file := range slices.Sorted(maps.Keys(t.sums)) {
		if p.dependsOn(file) {
			fmt.Fprintf(sum, "%s %x\n", file, t.sums[file])
		}
	}
	return version{Commit: t.commit, Dirty: slices.ContainsFunc(t.changed, p.dependsOn), Sum: fmt.Sprintf("%x", sum.Sum(nil))}
}

// dependsOn reports whether a change of a file makes the piece stale. Every file does, except the tables, and the tests and documents that
// the piece does not cover. The folder "." covers all tests, and no document.
func (p piece) dependsOn(file string) bool {
	switch {
	case slices.ContainsFunc(p.covers, func(covered string) bool { return strings.HasPrefix(file+"/", path.Clean(covered)+"/") }):
		return true
	case file == gate.tablePath(), file == soak.tablePath():
		return false
	case strings.HasSuffix(file, ".md"), strings.HasPrefix(file, "docs/images/"):
		return false
	case strings.HasSuffix(file, "_test.go"):
		return slices.Contains(p.covers, ".")
	}
	return true
}
