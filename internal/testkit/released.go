package testkit

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// repository is the root of the repository, as seen from a package in test/.
const repository = "../.."

// Releases returns the released commits, oldest first. They are listed only in make/suites.mk.
func Releases(t testing.TB) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, "make/suites.mk"))
	if err != nil {
		t.Fatal(err)
	}
	list := regexp.MustCompile(`(?m)^RELEASES := (\w.*)$`).FindSubmatch(text)
	if list == nil {
		t.Fatal("make/suites.mk does not set RELEASES")
	}
	return strings.Fields(string(list[1]))
}

// LastRelease returns the commit of the last release.
func LastRelease(t testing.TB) string {
	t.Helper()
	all := Releases(t)
	return all[len(all)-1]
}

// Released returns a program that make has built from a released commit, such as "tidegate".
func Released(t testing.TB, commit, name string) *Program {
	t.Helper()
	path := filepath.Join("bin/released", commit, name)
	if _, err := os.Stat(filepath.Join(repository, path)); err != nil {
		t.Fatalf("%v: run make %s", err, path)
	}
	return ProgramAt(t, filepath.Join(repository, path))
}
