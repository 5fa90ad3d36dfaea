package mutants_test

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// All bugs are compiled into one build, from edited copies of the files. A function with a bug begins with a second, wrong version of its
// body, which runs only if the variable bugEnv names that bug. So the product needs no switches, and no bug needs a build of its own.
const (
	bugEnv = "PLANTED_BUG"
	// switchFile exists only in that build.
	switchFile   = "internal/planted/planted.go"
	switchImport = `; import "github.com/tidegate-cdc/tidegate/internal/planted"`
	switchSource = `package planted

import "os"

var name = os.Getenv("` + bugEnv + `")

func Is(bug string) bool { return name == bug }

func Either(bug, wrong, right string) string {
	if Is(bug) {
		return wrong
	}
	return right
}
`
)

// plantAll returns the new text of each file that has bugs, by its path relative to root.
func plantAll(t *testing.T, bugs []bug) map[string]string {
	t.Helper()
	byFile := map[string][]bug{}
	for _, b := range bugs {
		byFile[b.file] = append(byFile[b.file], b)
	}
	planted := map[string]string{switchFile: switchSource}
	for file, bugs := range byFile {
		text, err := os.ReadFile(filepath.Join(root, file))
		if err == nil {
			planted[file], err = plant(string(text), bugs)
		}
		if err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
	if t.Failed() {
		t.Fatal("correct the table in test/mutants/testdata")
	}
	return planted
}

// edit replaces a number of bytes at an offset.
type edit struct {
	at, length int
	text       string
}

// sourceFile is a parsed file.
type sourceFile struct {
	*ast.File
	text string
}

func (f sourceFile) offset(p token.Pos) int { return int(p - f.FileStart) }

func plant(text string, bugs []bug) (string, error) {
	tree, err := parser.ParseFile(token.NewFileSet(), "", text, 0)
	if err != nil {
		return "", err
	}
	f := sourceFile{tree, text}
	edits := []edit{{at: f.offset(f.Name.End()), text: switchImport}}
	var failed []error
	for _, b := range bugs {
		more, err := f.editsFor(b)
		if err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", b.name, err))
		}
		edits = append(edits, more...)
	}
	slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Compare(b.at, a.at) })
	for _, e := range edits {
		text = text[:e.at] + e.text + text[e.at+e.length:]
	}
	return text, errors.Join(failed...)
}

func (f sourceFile) editsFor(b bug) ([]edit, error) {
	right := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(b.right), "\n", `\n\t*`))
	found := right.FindAllStringIndex(f.text, -1)
	if len(found) != 1 {
		return nil, fmt.Errorf("the file contains %q %d times, and must once", b.right, len(found))
	}
	from, to := found[0][0], found[0][1]
	holds := func(n ast.Node) bool { return f.offset(n.Pos()) <= from && to <= f.offset(n.End()) }
	wrong := func(n ast.Node) string {
		return f.text[f.offset(n.Pos()):from] + b.wrong + f.text[to:f.offset(n.End())]
	}
	for _, decl := range f.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			if holds(decl.Body) {
				return f.inFunction(decl, b.name, wrong(decl.Body)), nil
			}
		case *ast.GenDecl:
			for _, spec := range decl.Specs {
				if value, ok := spec.(*ast.ValueSpec); ok && len(value.Values) == 1 && holds(value.Values[0]) {
					return f.inConstant(decl, value.Values[0], b.name, wrong(value.Values[0])), nil
				}
			}
		}
	}
	return nil, fmt.Errorf("%q is neither in the body of a function nor in a constant", b.right)
}

func (f sourceFile) inFunction(fn *ast.FuncDecl, name, wrongBody string) []edit {
	call := "func() " + wrongBody + "(); return"
	if results := fn.Type.Results; results != nil {
		call = "return func() " + f.text[f.offset(results.Pos()):f.offset(results.End())] + " " + wrongBody + "()"
	}
	return []edit{{at: f.offset(fn.Body.Lbrace) + 1, text: fmt.Sprintf("\nif planted.Is(%q) { %s }\n", name, call)}}
}

// inConstant turns a string constant, and the others of its group, into variables.
func (f sourceFile) inConstant(group *ast.GenDecl, value ast.Expr, name, wrongValue string) []edit {
	return []edit{
		{at: f.offset(group.TokPos), length: len("const"), text: "var  "},
		{at: f.offset(value.Pos()), text: fmt.Sprintf("planted.Either(%q, %s, ", name, wrongValue)},
		{at: f.offset(value.End()), text: ")"},
	}
}
