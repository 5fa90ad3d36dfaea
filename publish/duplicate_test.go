package publish

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
)

// comparedHeaders tell two events with one id apart. A new header belongs here only if no row that an earlier release has published gets it.
var comparedHeaders = []string{
	"Nats-Msg-Id", "Tidegate-Id", "Tidegate-Event-Type", "Tidegate-Aggregate-Type", "Tidegate-Aggregate-Id", "Tidegate-Version",
	"Tidegate-Null", "Tidegate-Marker", "Content-Type", "Schema-Version", "traceparent", "tracestate",
	// These occur only in the bucket of parked rows.
	"Tidegate-Parked", "Tidegate-Reason", "Tidegate-Table", "Tidegate-Key", "Tidegate-Run", "Tidegate-Aggregate", "Tidegate-Hash", "Tidegate-Place",
	"Tidegate-Long-Id", "Tidegate-Lacks-Feature",
	"Tidegate-Remapped", "Tidegate-Unmapped", "Tidegate-Has-Left", "Tidegate-Queue", "Tidegate-Parts", "Tidegate-Parked-At", "Tidegate-Row-Committed-At",
}

// ignoredHeaders may differ between two messages of one row.
var ignoredHeaders = []string{
	"Tidegate-Position", "Tidegate-Committed-At", "Tidegate-Late", "Tidegate-Unannounced", "Nats-Batch-Id", "Nats-Batch-Sequence", "Nats-Batch-Commit",
	"ce-specversion", "ce-id", "ce-source", "ce-type", "ce-subject", "ce-time", "ce-datacontenttype", "ce-partitionkey", "ce-traceparent", "ce-tracestate",
}

func TestEveryHeaderIsComparedOrIgnored(t *testing.T) {
	written := headersInSource(t)
	declared := slices.Concat(comparedHeaders, ignoredHeaders)
	for name, at := range written {
		if !slices.Contains(declared, name) {
			t.Errorf("%s: header %s is new. While it is compared, a row that an earlier release has stored without it is stored again after an upgrade. "+
				"Add it to varyingHeaders and ignoredHeaders or, if no such row can get it, to comparedHeaders", at, name)
		}
	}
	for _, name := range declared {
		if _, found := written[name]; !found {
			t.Errorf("header %s is not in the source: stored messages still have it, so check that their rows are recognised, or correct headersInSource", name)
		}
		row := &Row{Msg: event.Message{Headers: []event.Header{{Name: name, Value: "1"}}}}
		if ignored := row.isIn(&Message{}); ignored != slices.Contains(ignoredHeaders, name) {
			t.Errorf("header %s is not treated as it is declared: ignored is %v", name, ignored)
		}
	}
}

// headersInSource returns the names of headers in the packages that build messages, with a place of each.
func headersInSource(t *testing.T) map[string]token.Position {
	t.Helper()
	found := map[string]token.Position{}
	files := token.NewFileSet()
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if name := headerNamedBy(node, file.Name.Name); name != "" {
				found[name] = files.Position(node.Pos())
			}
		}
		return nil
	}
	for _, dir := range []string{"event", "router", "outbox", "publish", "internal/bridge", "internal/state", "internal/tables"} {
		if err := filepath.WalkDir(filepath.Join("..", dir), visit); err != nil {
			t.Fatal(err)
		}
	}
	return found
}

var (
	reservedHeader = regexp.MustCompile(`^(Tidegate|Nats|ce)-[\w-]+$`)
	headerConstant = regexp.MustCompile(`^[hH]eader[A-Z]|Header$`)
)

// headerNamedBy recognises a string with a reserved prefix, a constant that is named as a header, the first argument of the router's
// add methods, and the name in an event.Header. For anything else it returns "".
func headerNamedBy(node ast.Node, pkg string) string {
	switch n := node.(type) {
	case *ast.BasicLit:
		return reservedHeader.FindString(stringIn(n))
	case *ast.ValueSpec:
		if len(n.Values) > 0 && headerConstant.MatchString(n.Names[0].Name) {
			return stringIn(n.Values[0])
		}
	case *ast.CallExpr:
		if pkg == "router" && strings.HasPrefix(selectedName(n.Fun), "add") && len(n.Args) > 0 {
			return stringIn(n.Args[0])
		}
	case *ast.CompositeLit:
		if selectedName(n.Type) == "Header" && len(n.Elts) > 0 {
			return stringIn(n.Elts[0])
		}
	}
	return ""
}

func selectedName(e ast.Expr) string {
	if selector, ok := e.(*ast.SelectorExpr); ok {
		return selector.Sel.Name
	}
	return ""
}

func stringIn(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.KeyValueExpr:
		return stringIn(e.Value)
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	}
	return ""
}

func TestWhenAStoredMessageHasTheContentOfARow(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Row, *Message)
		want   bool
	}{
		{"the same headers and body are the same event", func(*Row, *Message) {}, true},
		{"another body is another event", func(_ *Row, m *Message) { m.Data = nil }, false},
		{"a body with looked-up data may differ", func(r *Row, m *Message) { r.Varies, m.Data = true, nil }, true},
		{"another value of a header is another event", func(_ *Row, m *Message) { m.Header.Set("Tenant", "b") }, false},
		{"a further header is another event", func(_ *Row, m *Message) { m.Header.Set("Region", "b") }, false},
		{"the position may differ", func(_ *Row, m *Message) { m.Header.Set(event.HeaderPosition, "1") }, true},
		{"an earlier release has published a credential", func(_ *Row, m *Message) { m.Header.Set("cookie", "b") }, true},
		{"a header from a column that is updated may differ", func(r *Row, m *Message) {
			r.VaryingHeaders = []event.HeaderField{{Name: "tenant"}}
			m.Header.Set("Tenant", "b")
		}, true},
	} {
		row := &Row{Msg: event.Message{Headers: []event.Header{{Name: "Tenant", Value: "a"}}, Body: []byte("1")}}
		stored := &Message{Header: nats.Header{"Tenant": {"a"}}, Data: []byte("1")}
		c.change(row, stored)
		if got := row.isIn(stored); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
