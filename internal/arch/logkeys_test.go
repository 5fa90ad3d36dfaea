package arch

import (
	"go/ast"
	"go/types"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// storedLoggers lists the files that call With and keep the logger beyond the function, and the folders whose records may get its keys.
var storedLoggers = map[string][]string{
	"inbox/inbox.go":                          {"inbox"},
	"slot/config.go":                          {"slot"},
	"internal/deliver/deliver.go":             {"internal/deliver"},
	"internal/bridge/wal/tablecopy/copier.go": {"internal/bridge/wal/tablecopy"},
	"internal/bridge/wal/pipeline/session.go": { // all of wal but start, which logs without a session
		"internal/bridge/wal/parker", "internal/bridge/wal/oldrows", "internal/bridge/wal/tablecopy", "internal/bridge/wal/pipeline",
		"internal/bridge/wal/drift", "internal/bridge/wal/streamcheck", "internal/bridge/wal/format1", "internal/bridge/instance",
	},
}

// TestNoLogRecordHasAKeyTwice exists because slog writes both values, and a parser keeps only one.
func TestNoLogRecordHasAKeyTwice(t *testing.T) {
	var calls []logCall
	for _, f := range source(t) {
		calls = append(calls, logCalls(f)...)
	}
	if len(calls) < 150 {
		t.Fatalf("found %d calls: logMethod no longer finds them", len(calls))
	}
	for _, c := range calls {
		if c.with && c.variable == "" && storedLoggers[c.file.path] == nil {
			t.Errorf("%s: assign the result of With to a variable, or add the file to storedLoggers", c.file.at(c.node))
		}
		taken := []string{slog.TimeKey, slog.LevelKey, slog.MessageKey}
		for _, other := range calls {
			if c.inherits(other) {
				taken = append(taken, other.keys...)
			}
		}
		for _, key := range c.keys {
			if key == "" {
				t.Errorf("%s: write each key as a string literal", c.file.at(c.node))
			} else if slices.Contains(taken, key) {
				t.Errorf("%s: the record has the key %q already", c.file.at(c.node), key)
			}
			taken = append(taken, key)
		}
	}
}

// logCall is a call that writes a record, or a call of With.
type logCall struct {
	file     *file
	function ast.Decl
	node     *ast.CallExpr
	keys     []string // "" stands for one that is no literal
	with     bool
	variable string // to which the result is assigned
}

// inherits reports whether the logger of c may come from the call other.
func (c logCall) inherits(other logCall) bool {
	if !other.with || c.node == other.node {
		return false
	}
	if c.function == other.function && strings.HasPrefix(types.ExprString(c.node.Fun), other.variable+".") {
		return true
	}
	return slices.ContainsFunc(storedLoggers[other.file.path], func(folder string) bool { return under(c.file.pkg, folder) })
}

// logMethod matches a method of a logger, or a variable log that holds one. Loggers are recognised by their names.
var logMethod = regexp.MustCompile(`^log$|[lL]og(?:ger)?(?:\(.*\))?\.(With|Log|LogAttrs|(?:Debug|Info|Warn|Error)(?:Context)?)$`)

func logCalls(f *file) (calls []logCall) {
	for _, function := range f.tree.Decls {
		variables := map[ast.Expr]string{}
		for node := range ast.Preorder(function) {
			switch n := node.(type) {
			case *ast.AssignStmt:
				if name, ok := n.Lhs[0].(*ast.Ident); ok {
					variables[n.Rhs[0]] = name.Name
				}
			case *ast.CallExpr:
				if m := logMethod.FindStringSubmatch(types.ExprString(n.Fun)); m != nil {
					calls = append(calls, logCall{f, function, n, logKeys(m[1], n.Args), m[1] == "With", variables[n]})
				}
			}
		}
	}
	return calls
}

func logKeys(method string, args []ast.Expr) (keys []string) {
	first := 1
	switch {
	case method == "With":
		first = 0
	case strings.HasSuffix(method, "Context"):
		first = 2
	case strings.HasPrefix(method, "Log"):
		first = 3
	}
	for i := first; i < len(args); i++ {
		if attr, ok := args[i].(*ast.CallExpr); ok && len(attr.Args) > 0 { // such as slog.String
			keys = append(keys, stringOf(attr.Args[0]))
			continue
		}
		keys = append(keys, stringOf(args[i]))
		i++
	}
	return keys
}
