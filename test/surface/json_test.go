package surface_test

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestRoutesAndJSONFieldsStay reads the source, because a running program prints many fields only during a fault. It follows the
// calls from main, and names JSON after the command and the route that lead to it, so Go names and packages may change. It does not
// follow calls through interfaces.
func TestRoutesAndJSONFieldsStay(t *testing.T) {
	w := &jsonWalk{programSource: loadProgram(t), routes: offers{}, fields: offers{}, seen: map[[2]string]bool{}}
	w.function("", programPackage+".main")
	t.Run("routes", func(t *testing.T) { keeps(t, "routes", w.routes) })
	t.Run("json", func(t *testing.T) { keeps(t, "json", w.fields) })
}

// jsonWalk collects routes and JSON fields. An owner is a command, or a command and a route: "tidegate run GET /readyz". The fields of
// /status belong to the command, which passes them to the server.
type jsonWalk struct {
	*programSource
	routes, fields offers
	seen           map[[2]string]bool // owner and function
}

var routePattern = regexp.MustCompile(`^(GET|POST|PUT|PATCH|DELETE) /\S*$`)

func (w *jsonWalk) function(owner, name string) {
	f := w.functions[name]
	if f == nil || w.seen[[2]string{owner, name}] {
		return
	}
	w.seen[[2]string{owner, name}] = true
	owner = strings.TrimSpace(owner + " " + w.commandName(f))
	w.visit(owner, f, f)
}

// visit collects what root, a part of the function in, writes as JSON: the values that it passes to an encoder or returns as any.
func (w *jsonWalk) visit(owner string, in *ast.FuncDecl, root ast.Node) {
	ast.Inspect(root, func(n ast.Node) bool {
		var written []ast.Expr
		switch n := n.(type) {
		case *ast.Ident:
			if n != in.Name {
				w.function(owner, w.functionName(n))
			}
		case *ast.KeyValueExpr:
			return !w.route(owner, in, n.Key, n.Value)
		case *ast.CallExpr:
			if len(n.Args) == 2 && w.route(owner, in, n.Args[0], n.Args[1]) {
				return false
			}
			if w.encodes(w.functionName(n.Fun)) {
				written = n.Args[len(n.Args)-1:]
			}
		case *ast.FuncDecl:
			written = returnedAsAny(n.Type, n.Body)
		case *ast.FuncLit:
			written = returnedAsAny(n.Type, n.Body)
		}
		for _, e := range written {
			if isOwner(owner) {
				w.value(owner+" $", in, e)
			}
		}
		return true
	})
}

// isOwner reports whether a command is named. The root command only passes functions on to others.
func isOwner(owner string) bool { return strings.Contains(owner, " ") }

// route reports whether pattern is a route, and then visits its handler.
func (w *jsonWalk) route(owner string, in *ast.FuncDecl, pattern, handler ast.Expr) bool {
	route := w.text(pattern)
	if !routePattern.MatchString(route) {
		return false
	}
	if isOwner(owner) {
		w.routes.add(owner + " " + route)
		w.visit(owner+" "+route, in, handler)
	}
	return true
}

// encodes reports whether a function writes its last argument as JSON. json.Marshal counts only in a function of a package that
// uses HTTP: the others write stored state with it.
func (w *jsonWalk) encodes(name string) bool {
	const encode = "(*encoding/json.Encoder).Encode"
	f := w.functions[name]
	if f == nil {
		return name == encode
	}
	if list := f.Type.Params.List; len(list) == 0 || types.ExprString(list[len(list)-1].Type) != "any" {
		return false
	}
	serves := slices.ContainsFunc(w.Defs[f.Name].Pkg().Imports(), func(p *types.Package) bool { return p.Path() == "net/http" })
	for n := range ast.Preorder(f) {
		if id, ok := n.(*ast.Ident); ok && (w.functionName(id) == encode || serves && w.functionName(id) == "encoding/json.Marshal") {
			return true
		}
	}
	return false
}

func returnedAsAny(signature *ast.FuncType, body *ast.BlockStmt) []ast.Expr {
	if signature.Results.NumFields() == 0 || types.ExprString(signature.Results.List[0].Type) != "any" {
		return nil
	}
	return firstResults(body)
}
