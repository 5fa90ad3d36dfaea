package goapi

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/format"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

// A release is recorded as Go declarations without bodies. Every later compiler reads those, unlike the export data that the command
// apidiff writes, and they need no git history.

// read type-checks a recorded release.
func read(t *testing.T, archive *txtar.Archive, dependencies types.Importer) api {
	t.Helper()
	if len(archive.Files) == 0 {
		t.Fatal("the record has no packages")
	}
	packages, set := api{}, token.NewFileSet()
	config := types.Config{Importer: dependencies, IgnoreFuncBodies: true}
	for _, f := range archive.Files {
		tree, err := parser.ParseFile(set, f.Name, f.Data, 0)
		if err != nil {
			t.Fatal(err)
		}
		if packages[f.Name], err = config.Check(module+f.Name, set, []*ast.File{tree}, nil); err != nil {
			t.Fatalf("the release uses a name that is gone: %v", err)
		}
	}
	return packages
}

// write records the promised names. It fails unless apidiff finds the record equal to the real packages.
func write(t *testing.T, packages api, dependencies types.Importer) {
	t.Helper()
	archive := &txtar.Archive{Comment: []byte("The promised Go API of the last release, written by go test -record. DO NOT EDIT.\n")}
	whole := api{}
	for _, folder := range slices.Sorted(maps.Keys(packages)) {
		names := promised[folder]
		if names == nil {
			whole[folder] = packages[folder]
			names = packages[folder].Scope().Names()
		}
		text, err := format.Source([]byte(declarations(packages[folder], names)))
		if err != nil {
			t.Fatalf("%s: %v", folder, err)
		}
		archive.Files = append(archive.Files, txtar.File{Name: folder, Data: text})
	}
	recorded := read(t, archive, dependencies)
	if missing, extra := breaks(whole, recorded), breaks(recorded, packages); len(missing)+len(extra) > 0 {
		t.Fatalf("the record differs from the packages: %v %v", missing, extra)
	}
	if err := os.WriteFile(recordFile, txtar.Format(archive), 0o644); err != nil {
		t.Fatal(err)
	}
}

// declarations returns a source file with those of some names that a package exports.
func declarations(pkg *types.Package, names []string) string {
	imports := map[string]bool{}
	qualify := func(other *types.Package) string {
		if other == pkg {
			return ""
		}
		imports[fmt.Sprintf("import %q", other.Path())] = true
		return other.Name()
	}
	var lines []string
	for _, name := range names {
		if object := pkg.Scope().Lookup(name); object.Exported() {
			lines = append(lines, compilerName.ReplaceAllString(declaration(object, qualify), "_ "))
		}
	}
	return strings.Join(slices.Concat([]string{"package " + pkg.Name()}, slices.Sorted(maps.Keys(imports)), lines), "\n")
}

// compilerName matches the names that the compiler gives to the results of a function that ranges over a function.
var compilerName = regexp.MustCompile(`#rv\d+ `)

func declaration(object types.Object, qualify types.Qualifier) string {
	switch o := object.(type) {
	case *types.Const:
		head, _, _ := strings.Cut(types.ObjectString(o, qualify), " untyped ")
		value := o.Val().ExactString()
		if o.Val().Kind() == constant.Float {
			value += ".0" // it is an integer or a fraction
		}
		return head + " = " + value
	case *types.TypeName:
		if named, ok := o.Type().(*types.Named); ok {
			return typeDeclaration(named, qualify)
		}
	}
	return types.ObjectString(object, qualify)
}

func typeDeclaration(named *types.Named, qualify types.Qualifier) string {
	text := "type " + types.TypeString(named, qualify) + " "
	switch s := named.Underlying().(type) {
	case *types.Struct:
		text += "struct {\n"
		for field := range s.Fields() {
			switch {
			case !field.Exported():
			case field.Embedded():
				text += types.TypeString(field.Type(), qualify) + "\n"
			default:
				text += field.Name() + " " + types.TypeString(field.Type(), qualify) + "\n"
			}
		}
		if !types.Comparable(s) {
			text += "_ func() // not comparable\n"
		}
		text += "}"
	case *types.Interface:
		text += "interface {\n"
		for m := range s.Methods() {
			text += method(m, qualify) + "\n"
		}
		text += "}"
	default:
		text += types.TypeString(s, qualify)
	}
	for m := range named.Methods() {
		if m.Exported() || m.Type().String() == "func()" { // such a method may seal an interface
			text += fmt.Sprintf("\nfunc (%s) %s", types.TypeString(m.Signature().Recv().Type(), qualify), method(m, qualify))
		}
	}
	return text
}

func method(m *types.Func, qualify types.Qualifier) string {
	if !m.Exported() { // its signature may have unexported types
		return m.Name() + "()"
	}
	return m.Name() + strings.TrimPrefix(types.TypeString(m.Type(), qualify), "func")
}
