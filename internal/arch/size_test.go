package arch

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Every importer of a package downloads all files of the module.
func TestNoTrackedFileIsLarge(t *testing.T) {
	const root, limit = "../..", 1 << 20
	names := tracked(t, root)
	if !slices.Contains(names, "go.mod") {
		t.Fatalf("go.mod is not among the %d files of %s", len(names), root)
	}
	for _, name := range names {
		info, err := fs.Lstat(os.DirFS(root), name)
		switch {
		case errors.Is(err, fs.ErrNotExist): // its deletion is not staged yet
		case err != nil:
			t.Error(err)
		case info.Size() > limit:
			t.Errorf("%s has %d bytes, more than 1 MiB: make it smaller, or remove it with git rm --cached and add it to .gitignore", name, info.Size())
		}
	}
}

// tracked returns the files in git's index. A source archive has no index, so there it returns the files that are not ignored.
func tracked(t *testing.T, root string) []string {
	t.Helper()
	git := func(args ...string) string {
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), "git", args...)
		cmd.Dir, cmd.Stderr = root, &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, &stderr)
		}
		return string(out)
	}
	list := []string{"ls-files", "-z"}
	if _, err := os.Stat(root + "/.git"); err != nil {
		empty := t.TempDir()
		git("init", "--bare", empty)
		list = []string{"--git-dir", empty, "--work-tree", ".", "ls-files", "-z", "--others", "--exclude-standard"}
	}
	return strings.Split(strings.TrimSuffix(git(list...), "\x00"), "\x00")
}
