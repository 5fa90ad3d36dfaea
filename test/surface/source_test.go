package surface_test

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const programPackage = "github.com/tidegate-cdc/tidegate/cmd/tidegate"

// programSource holds the functions of cmd/tidegate and of the internal packages that it imports, with their types.
type programSource struct {
	types.Info
	functions map[string]*ast.FuncDecl // by types.Func.FullName
}

func loadProgram(t *testing.T) *programSource {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-buildvcs=false", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles", programPackage)
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	s := &programSource{functions: map[string]*ast.FuncDecl{}, Info: types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
	}}
	fset, exports := token.NewFileSet(), map[string]string{}
	checker := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); { // a package comes after those that it imports
		var p struct {
			ImportPath, Dir, Export string
			GoFiles                 []string
		}
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if p.ImportPath != programPackage && !strings.Contains(p.ImportPath, "/tidegate/internal/") {
			continue
		}
		files := make([]*ast.File, len(p.GoFiles))
		for i, name := range p.GoFiles {
			if files[i], err = parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := checker.Check(p.ImportPath, fset, files, &s.Info); err != nil {
			t.Fatal(err)
		}
		s.addFunctions(files)
	}
	return s
}

func (s *programSource) addFunctions(files []*ast.File) {
	for _, file := range files {
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok {
				s.functions[s.functionName(f.Name)] = f
			}
		}
	}
}

// functionName returns the full name of the function or method that e names, or "".
func (s *programSource) functionName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.SelectorExpr:
		return s.functionName(e.Sel)
	case *ast.Ident:
		if f, ok := s.ObjectOf(e).(*types.Func); ok {
			return f.Origin().FullName()
		}
	}
	return ""
}

// text returns the value of a constant string, or "".
func (s *programSource) text(e ast.Expr) string {
	if v := s.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	return ""
}

// commandName returns the name of the cobra command that a function defines, or "".
func (s *programSource) commandName(f *ast.FuncDecl) string {
	for n := range ast.Preorder(f) {
		if field, ok := n.(*ast.KeyValueExpr); ok && types.ExprString(field.Key) == "Use" {
			name, _, _ := strings.Cut(s.text(field.Value), " ")
			return name
		}
	}
	return ""
}

// firstResults returns the first value of each return statement of a function.
func firstResults(body *ast.BlockStmt) (results []ast.Expr) {
	ast.Inspect(body, func(n ast.Node) bool {
		if r, ok := n.(*ast.ReturnStmt); ok && len(r.Results) > 0 {
			results = append(results, r.Results[0])
		}
		_, nested := n.(*ast.FuncLit)
		return !nested
	})
	return results
}
