// Package goapi tests that the Go names that the last release has promised still exist.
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
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
	"golang.org/x/exp/apidiff"
)

const (
	module     = "github.com/tidegate-cdc/tidegate/"
	root       = "../.."
	recordFile = "testdata/api.txtar"
)

// promised lists the promised names by their folder. A folder without names is promised as a whole.
var promised = map[string][]string{
	"area":            nil,
	"bridge":          nil,
	"inbox":           nil,
	"inbox/inboxprom": nil,
	"outbox":          nil,
	"event":           {"ParseMsgID", "MsgID"},
	"migrations":      {"Up", "Options", "Result", "Migration", "Daily", "Hourly", "ErrNewer", "ErrNoPostGIS"},
	"router":          {"AppendToken"},
}

var record = flag.Bool("record", false, "first replace the record with the present API")

// api holds public packages by their folder.
type api map[string]*types.Package

func TestPromisedNamesStay(t *testing.T) {
	today, dependencies := load(t)
	if *record {
		write(t, today, dependencies)
	}
	archive, err := txtar.ParseFile(recordFile)
	if err != nil {
		t.Fatal(err)
	}
	released := read(t, archive, dependencies)
	if len(released) != len(promised) {
		t.Errorf("the record has %d packages, want %d", len(released), len(promised))
	}
	found := breaks(released, today)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		t.Errorf("%s: %s; restore it, or give the upgrade step in CHANGELOG.md and run this test with -record", name, found[name])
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

type listed struct{ ImportPath, Export string }

// load returns the packages with promised names, and an importer of what they depend on. It reads the compiler's output with the
// standard library, which always understands its own version of Go.
func load(t *testing.T) (api, types.Importer) {
	t.Helper()
	var public []string
	for folder := range promised {
		public = append(public, module+folder)
	}
	compiled := map[string]string{}
	for _, p := range list(t, public) {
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
		if _, err := os.ReadDir(filepath.Join(root, folder)); err != nil {
			t.Fatal(err)
		}
	}
	return packages, imports
}

// list compiles some packages, and returns them with all that they import.
func list(t *testing.T, paths []string) (packages []listed) {
	t.Helper()
	command := exec.Command("go", append([]string{"list", "-json=ImportPath,Export", "-export", "-deps"}, paths...)...)
	command.Dir, command.Stderr = root, t.Output()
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
