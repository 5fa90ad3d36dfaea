// Package goapi tests that the Go API of every release still exists.
package goapi

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
	"golang.org/x/exp/apidiff"
)

const (
	module = "github.com/tidegate-cdc/tidegate/"
	root   = "../.."
	page   = "docs/deprecated.md"
	// contradicted is the only release with exceptions, because the next one declared some of its names differently.
	contradicted = "1e0e163"
)

var (
	record = flag.String("record", "", "first write the API of the release with this name to testdata")
	from   = flag.String("from", root, "the checkout that -record reads")
)

// api holds public packages by their folder.
type api map[string]*types.Package

func TestAPIOnlyGrows(t *testing.T) {
	if *record != "" {
		write(t, *from, "testdata/"+*record+".txtar")
	}
	today, dependencies := load(t, root)
	paths, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(paths) < 2 {
		t.Fatalf("releases in testdata: %q, %v", paths, err)
	}
	for _, path := range paths {
		release := strings.TrimSuffix(filepath.Base(path), ".txtar")
		t.Run(release, func(t *testing.T) {
			archive, err := txtar.ParseFile(path)
			if err != nil {
				t.Fatal(err)
			}
			found := breaks(read(t, archive, dependencies), today)
			if release == contradicted {
				for _, name := range exceptions(t) {
					if found[name] == "" {
						t.Errorf("%s lists %s, which has not changed", page, name)
					}
					delete(found, name)
				}
			}
			for _, name := range slices.Sorted(maps.Keys(found)) {
				t.Errorf("%s: %s; keep it as it was released, and mark it deprecated", name, found[name])
			}
		})
	}
}

func TestBreaksAreFound(t *testing.T) {
	const before = "-- p --\npackage p\nconst C = 1\ntype T struct{ A int }\nfunc (*T) M(int)\ntype I interface{ M() }\n"
	for _, c := range []struct{ old, new, want string }{
		{"A int", "A, B int", ""},
		{"A int", "B int", "p.T.A"},
		{"A int", "A int; b []int", "p.T"},
		{"M(int)", "M(int, ...int)", "p.T.M"},
		{"M()", "M(); N()", "p.I.N"},
		{"C = 1", "C = 2", "p.C"},
		{"-- p --", "-- q --", "p"},
	} {
		after := strings.Replace(before, c.old, c.new, 1)
		found := breaks(read(t, txtar.Parse([]byte(before)), nil), read(t, txtar.Parse([]byte(after)), nil))
		if got := strings.Join(slices.Sorted(maps.Keys(found)), " "); got != c.want {
			t.Errorf("%q instead of %q breaks %q, want %q", c.new, c.old, got, c.want)
		}
	}
}

// breaks returns the incompatible changes by name, such as publish.Conn.Close.
func breaks(before, after api) map[string]string {
	found := map[string]string{}
	plain := strings.NewReplacer("(*", "", ")", "")
	for folder, old := range before {
		if after[folder] == nil {
			found[folder] = "package removed"
			continue
		}
		for _, change := range apidiff.Changes(old, after[folder]).Changes {
			if name, what, _ := strings.Cut(change.Message, ": "); !change.Compatible {
				found[folder+"."+plain.Replace(name)] = what
			}
		}
	}
	return found
}

// exceptions returns the names in the first column of the page's table.
func exceptions(t *testing.T) (names []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\|").FindAllSubmatch(text, -1) {
		names = append(names, string(row[1]))
	}
	return names
}

type listed struct {
	ImportPath, Name, Export string
	GoFiles                  []string
}

// load returns the public packages of a checkout, and an importer of what they depend on. It reads the compiler's output with the
// standard library, which always understands its own version of Go.
func load(t *testing.T, checkout string) (api, types.Importer) {
	t.Helper()
	private := regexp.MustCompile(`(^|/)(internal|test|examples)(/|$)`)
	var public []string
	for _, p := range list(t, checkout, "-find", "./...") {
		if p.Name != "main" && len(p.GoFiles) > 0 && !private.MatchString(p.ImportPath) {
			public = append(public, p.ImportPath)
		}
	}
	compiled := map[string]string{}
	for _, p := range list(t, checkout, append([]string{"-export", "-deps"}, public...)...) {
		compiled[p.ImportPath] = p.Export
	}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		if compiled[path] == "" {
			return nil, fmt.Errorf("no public package imports %s any more", path)
		}
		return os.Open(compiled[path])
	})
	packages := api{}
	for _, path := range public {
		pkg, err := imports.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		folder := strings.TrimPrefix(path, module)
		packages[folder] = pkg
		// go test caches a result until something changes that the test itself has read.
		if _, err := os.ReadDir(filepath.Join(checkout, folder)); err != nil {
			t.Fatal(err)
		}
	}
	return packages, imports
}

func list(t *testing.T, checkout string, args ...string) (packages []listed) {
	t.Helper()
	command := exec.Command("go", append([]string{"list", "-json=ImportPath,Name,Export,GoFiles"}, args...)...)
	command.Dir, command.Stderr = checkout, t.Output()
	out, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listed
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
	return packages
}
