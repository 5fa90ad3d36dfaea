package arch

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// quoteThemselves lists the folders that may quote. The audit shares no code with the bridge.
var quoteThemselves = append([]string{"internal/pg/pgquote", "internal/text/shquote", "internal/sandbox"}, outsideTheProgram...)

// replacements lists what a copy of the quoting replaces, and by what.
var replacements = [][2]string{{`'`, `''`}, {`"`, `""`}, {`'`, `'\''`}, {`'`, `'"'"'`}}

func TestOnlyTwoPackagesQuote(t *testing.T) {
	for _, f := range source(t) {
		if slices.ContainsFunc(quoteThemselves, func(folder string) bool { return under(f.pkg, folder) }) {
			continue
		}
		for node := range ast.Preorder(f.tree) {
			if quotes(node) {
				t.Errorf("%s: quote with internal/pg/pgquote or internal/text/shquote", f.at(node))
			}
		}
	}
}

func quotes(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.SelectorExpr:
		return types.ExprString(n) == "pgx.Identifier"
	case *ast.BasicLit:
		text := stringOf(n)
		return text == "$$" || strings.Contains(text, "DO $$") && strings.Contains(text, "%s") || strings.Contains(text, "nats ") && strings.Contains(text, "%q")
	case *ast.CallExpr:
		for i := 1; i < len(n.Args); i++ {
			if slices.Contains(replacements, [2]string{stringOf(n.Args[i-1]), stringOf(n.Args[i])}) {
				return true
			}
		}
	}
	return false
}

// stringOf returns the value of a string constant, or "".
func stringOf(e ast.Expr) string {
	if constant, ok := e.(*ast.BasicLit); ok && constant.Kind == token.STRING {
		text, _ := strconv.Unquote(constant.Value)
		return text
	}
	return ""
}
