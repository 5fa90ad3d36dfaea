package surface_test

import (
	"cmp"
	"go/ast"
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// value collects the fields of e, an expression of the function in, and returns its JSON type. The fields of a struct come from its type,
// and those of a map from the code that fills it.
func (w *jsonWalk) value(path string, in *ast.FuncDecl, e ast.Expr) string {
	t := w.TypeOf(e)
	if results, ok := t.(*types.Tuple); ok {
		t = results.At(0).Type()
	}
	if _, isLiteral := e.(*ast.CompositeLit); isLiteral || strings.HasSuffix(t.String(), "any") {
		w.entries(path, in, e)
	}
	return w.shape(path, t, nil)
}

func (w *jsonWalk) entries(path string, in *ast.FuncDecl, e ast.Expr) {
	switch e := e.(type) {
	case *ast.CompositeLit:
		for _, element := range e.Elts {
			if entry, ok := element.(*ast.KeyValueExpr); ok {
				w.entry(path, in, entry.Key, entry.Value)
			}
		}
	case *ast.CallExpr:
		if f := w.functions[w.functionName(e.Fun)]; f != nil && f != in {
			for _, result := range firstResults(f.Body) {
				w.value(path, f, result)
			}
		} else if types.ExprString(e.Fun) == "append" {
			w.value(path+"[]", in, e.Args[1])
		}
	case *ast.Ident:
		w.assignments(path, in, w.ObjectOf(e))
	}
}

// assignments collects what a function assigns to a variable and to its entries.
func (w *jsonWalk) assignments(path string, in *ast.FuncDecl, variable types.Object) {
	names := func(e ast.Expr) bool {
		id, ok := e.(*ast.Ident)
		return ok && w.ObjectOf(id) == variable
	}
	for n := range ast.Preorder(in) {
		a, ok := n.(*ast.AssignStmt)
		if !ok {
			continue
		}
		for i, right := range a.Rhs {
			if index, ok := a.Lhs[i].(*ast.IndexExpr); ok && names(index.X) {
				w.entry(path, in, index.Index, right)
			} else if names(a.Lhs[i]) {
				w.value(path, in, right)
			}
		}
	}
}

func (w *jsonWalk) entry(path string, in *ast.FuncDecl, key, value ast.Expr) {
	if name := w.text(key); name != "" {
		w.fields.add(path, name+"="+w.value(path+"."+name, in, value))
	}
}

// shape collects the fields of a type, and returns its JSON type. outer holds the structs that contain it.
func (w *jsonWalk) shape(path string, t types.Type, outer []*types.Struct) string {
	if method, _, _ := types.LookupFieldOrMethod(t, true, nil, "MarshalText"); method != nil {
		return "string"
	}
	if t.String() == "encoding/json.RawMessage" {
		return "any"
	}
	switch t := t.Underlying().(type) {
	case *types.Pointer:
		return w.shape(path, t.Elem(), outer)
	case *types.Map:
		w.shape(path+".*", t.Elem(), outer)
		return "object"
	case interface{ Elem() types.Type }: // a slice or an array
		return w.shape(path+"[]", t.Elem(), outer) + "[]"
	case *types.Struct:
		if !slices.Contains(outer, t) {
			w.structFields(path, t, append(outer, t))
		}
		return "object"
	case *types.Basic:
		if t.Info()&types.IsNumeric != 0 {
			return "number"
		}
		return types.Default(t).String()
	}
	return "any"
}

func (w *jsonWalk) structFields(path string, t *types.Struct, outer []*types.Struct) {
	for i := range t.NumFields() {
		field := t.Field(i)
		name, _, _ := strings.Cut(reflect.StructTag(t.Tag(i)).Get("json"), ",")
		if field.Embedded() && name == "" {
			w.shape(path, field.Type(), outer)
		} else if name = cmp.Or(name, field.Name()); field.Exported() && name != "-" {
			w.fields.add(path, name+"="+w.shape(path+"."+name, field.Type(), outer))
		}
	}
}
