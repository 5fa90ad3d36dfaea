package arch

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

func TestOnlyOutboxSQLAsksForTheColumnsOfAnEvent(t *testing.T) {
	onlyIn(t, "internal/outboxsql", func(s *ast.SelectorExpr) bool {
		return slices.Contains([]string{"IDColumn", "CreatedAtColumn"}, s.Sel.Name)
	})
}

// Types are not known here, so a route is recognized by its name.
func TestOnlyInflightBuildsMessages(t *testing.T) {
	onlyIn(t, "internal/bridge/inflight", func(s *ast.SelectorExpr) bool {
		return s.Sel.Name == "Fill" && strings.HasSuffix(strings.ToLower(types.ExprString(s.X)), "route")
	})
}

// onlyIn checks that one package of the program has selectors that match, and no other.
func onlyIn(t *testing.T, owner string, matches func(*ast.SelectorExpr) bool) {
	t.Helper()
	used := false
	for _, f := range source(t) {
		if !under(f.pkg, "internal") && !under(f.pkg, "cmd") {
			continue
		}
		for node := range ast.Preorder(f.tree) {
			switch s, ok := node.(*ast.SelectorExpr); {
			case !ok || !matches(s):
			case f.pkg == owner:
				used = true
			default:
				t.Errorf("%s: only %s may use %s", f.at(s), owner, types.ExprString(s))
			}
		}
	}
	if !used {
		t.Errorf("the rule matches nothing in %s", owner)
	}
}
