package arch

import (
	"go/ast"
	"maps"
	"slices"
	"testing"
)

// A type with many methods is a namespace: each of them can reach every field, and no signature says what it needs.
func TestNoTypeHasMoreThanAHundredMethods(t *testing.T) {
	const limit, core = 100, "internal/bridge/wal/pipeline.Session"
	all := readTypes(source(t))
	if len(all.methodsOf(core)) == 0 {
		t.Fatalf("found no method of %s", core)
	}
	if !all.methodsOf("internal/outboxsql.Table")["BindColumns"] {
		t.Fatal("a method is not found in a type that is embedded from another package")
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if n := len(all.methodsOf(name)); n > limit && name != core {
			t.Errorf("%s has %d methods with the embedded ones, more than %d: make helpers functions of what they need, or split the type", name, n, limit)
		}
	}
}

// declaredTypes holds the types of the module by directory.name.
type declaredTypes map[string]declaredType

type declaredType struct{ methods, embeds []string }

// methodsOf returns the names of a type's methods, with those of the module's types that it embeds.
func (all declaredTypes) methodsOf(name string) map[string]bool {
	methods, seen := map[string]bool{}, map[string]bool{}
	for left := []string{name}; len(left) > 0; left = left[1:] {
		if seen[left[0]] {
			continue
		}
		seen[left[0]] = true
		for _, method := range all[left[0]].methods {
			methods[method] = true
		}
		left = append(left, all[left[0]].embeds...)
	}
	return methods
}

func readTypes(files []*file) declaredTypes {
	all := declaredTypes{}
	for _, f := range files {
		ast.Inspect(f.tree, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				if node.Recv != nil {
					name := f.typeName(node.Recv.List[0].Type)
					all[name] = declaredType{append(all[name].methods, node.Name.Name), all[name].embeds}
				}
			case *ast.TypeSpec:
				name := f.typeName(node.Name)
				all[name] = f.withMembers(all[name], node.Type)
			}
			return true
		})
	}
	return all
}

// withMembers adds what a struct or an interface embeds, and the methods of an interface.
func (f *file) withMembers(d declaredType, definition ast.Expr) declaredType {
	var members []*ast.Field
	isInterface := false
	switch definition := definition.(type) {
	case *ast.StructType:
		members = definition.Fields.List
	case *ast.InterfaceType:
		members, isInterface = definition.Methods.List, true
	}
	for _, member := range members {
		if len(member.Names) == 0 {
			d.embeds = append(d.embeds, f.typeName(member.Type))
		} else if isInterface {
			d.methods = append(d.methods, member.Names[0].Name)
		}
	}
	return d
}

// typeName returns a named type as directory.name, without a pointer or type arguments. It returns "" for a type of another module.
func (f *file) typeName(typ ast.Expr) string {
	switch typ := typ.(type) {
	case *ast.Ident:
		return f.pkg + "." + typ.Name
	case *ast.StarExpr:
		return f.typeName(typ.X)
	case *ast.IndexExpr:
		return f.typeName(typ.X)
	case *ast.IndexListExpr:
		return f.typeName(typ.X)
	case *ast.SelectorExpr:
		for _, path := range f.imports {
			if pkg, ok := typ.X.(*ast.Ident); ok && under(path, module) && f.localName(path) == pkg.Name {
				return path[len(module)+1:] + "." + typ.Sel.Name
			}
		}
	}
	return ""
}
