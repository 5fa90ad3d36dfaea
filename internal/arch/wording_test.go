package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// readsText lists, by what they read, the functions, files and folders that may look for words. The message of a PostgreSQL error may be
// read anywhere, and so may the constants of internal/text/pinned.
var readsText = map[string][]string{
	"a server's text that has no code": {
		"internal/bridge/permissions/subjects.go refusedSubject", "internal/deliver/page.go",
		"inbox/pull.go", "internal/consumers/durable.go request", "internal/geo/lookup/refused.go giveUp",
		"internal/operate/doctor/connection.go refusedNetwork", "internal/operate/doctor/natsuser.go checkPermissions", "internal/pg/pgjson",
		"internal/pg/pgsession", "internal/sandbox/pgcluster", "publish/ensure.go lacksStorage", "publish/optional.go", "slot/catalog.go take",
	},
	"a library's error that has no type": {
		"internal/config/address.go", "internal/config/yaml.go", "internal/operate/doctor/doctor.go oneLine",
		"internal/process/login", "internal/text/screen/cause.go", "outbox/check.go notJSON", "publish/classify.go classifyClient",
		"internal/process/certfault/certfault.go Of", "slot/classify.go tlsTrouble", "slot/hints.go",
	},
	"the syntax of SQL or JSON": {
		"internal/operate/detect/predicate.go", "internal/operate/detect/zone.go", "internal/operate/doctor/escape.go",
		"internal/outboxsql/transaction.go SetLocal", "internal/pg/anonymous", "internal/pg/capture/capture.go", "internal/pg/sqlcaution",
		"internal/sandbox/demo/print.go featureGist", "migrations/capture_sql.go events", "migrations/script.go",
	},
	"the names of the user's tables and columns": {
		"internal/operate/detect/feature.go stem", "internal/operate/detect/names.go", "internal/operate/detect/secrets.go",
	},
	"a command, a key or another name that is public or stored": {
		"cmd/tidegate/migrate.go printMigrations",
		"cmd/tidegate/status_text.go declarations",
		"internal/config/show.go shown", "internal/operate/maintain/attached.go requireSent", "internal/condition/finding.go Next",
		"internal/process/health/metrics.go label", "internal/state/parking/content.go Incomplete",
		"internal/text/screen/advice.go", "internal/text/screen/screen.go continuesCommand",
	},
	"the advice of a gap, which is pinned with its record": {"internal/condition/reports.go restriction"},
	"whether one message repeats another":                  {"cmd/tidegate/init_report.go likeness", "cmd/tidegate/status_text.go addSlot", "internal/operate/delivery/delivery.go await", "internal/operate/doctor/print_alike.go"},
	"a Go field's name, which is shown as its flag":        {"internal/operate/delivery/delivery.go declarations"},
}

// TestNoDecisionDependsOnASentence exists because messages are reworded freely, and the compiler does not notice a reader that is left behind.
func TestNoDecisionDependsOnASentence(t *testing.T) {
	files := slices.DeleteFunc(source(t), func(f *file) bool {
		return slices.ContainsFunc(outsideTheProgram, func(folder string) bool { return folder != "examples" && under(f.pkg, folder) })
	})
	allowed := slices.Concat(slices.Collect(maps.Values(readsText))...)
	used, known := map[string]bool{}, constantsOf(files)
	for _, f := range files {
		for _, decl := range f.tree.Decls {
			for _, node := range known.readings(f, decl) {
				places := []string{f.path + " " + nameOf(decl), f.path, f.pkg}
				if i := slices.IndexFunc(places, func(place string) bool { return slices.Contains(allowed, place) }); i >= 0 {
					used[places[i]] = true
				} else {
					t.Errorf("%s: %s decides by wording: add a typed kind, or pin the words if they are stored or served", f.at(node), nameOf(decl))
				}
			}
		}
	}
	for _, place := range allowed {
		if !used[place] {
			t.Errorf("%s reads no text: remove it from readsText", place)
		}
	}
}

func TestDecisionsByWordingAreFound(t *testing.T) {
	for code, want := range map[string]int{
		`strings.Contains(x, "it was purged")`:          1,
		`strings.HasPrefix(x, "CREATE ")`:               1,
		`strings.Contains(x, " "+name+": ")`:            0,
		`strings.Contains(i.What, " "+name+": ")`:       1,
		`strings.Contains(r.Message, "waiting")`:        1,
		`strings.Contains(err.Error(), x)`:              1,
		`strings.HasPrefix(x, name+" serves ")`:         1,
		`strings.TrimSuffix(x, "; "+sentence)`:          1,
		`strings.NewReplacer("a", "b c", "no row", "")`: 1,
		`regexp.MustCompile("^not checked")`:            1,
		`x == sentence`:                                 1,
		`x != p.sentence`:                               1,
		`err.Error() == x`:                              1,
		`slices.Contains([]string{"no row"}, x)`:        1,
		`slices.Contains(list, r.Message)`:              1,
		`func() { switch x { case "a", "no row": } }`:   1,
		`func() { const a = "no row"; _ = x == a }`:     1,
		`x == typed`:                           0,
		`f.Why == ""`:                          0,
		`strings.Cut(x, ".")`:                  0,
		`strings.ReplaceAll(x, "_", "no row")`: 0,
		`strings.HasPrefix(p.Why, pinned.CheckMessage)`: 0,
	} {
		f := &file{name: "p", set: token.NewFileSet()}
		var err error
		if f.tree, err = parser.ParseFile(f.set, "", `package p; const sentence = "no row"; const typed State = "left out"; var _ = `+code, 0); err != nil {
			t.Fatal(err)
		}
		if got := len(constantsOf([]*file{f}).readings(f, f.tree)); got != want {
			t.Errorf("%s: found %d, want %d", code, got, want)
		}
	}
}

func TestTheConsolesPageReadsNoSentence(t *testing.T) {
	reading := regexp.MustCompile("(\\.(includes|startsWith|endsWith|indexOf|split|match|replace|replaceAll)\\(|[=!]== |case )[\"`/][^\"`/]*[a-z]{2} [a-z]")
	paths, err := filepath.Glob("../operate/console/page/src/*.[jt]s*")
	if err != nil || len(paths) < 10 {
		t.Fatalf("found %q, %v", paths, err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range reading.FindAll(text, -1) {
			t.Errorf("%s: %s… decides by wording: read a field", path, found)
		}
	}
}

func nameOf(decl ast.Decl) string {
	if function, is := decl.(*ast.FuncDecl); is {
		return function.Name.Name
	}
	return "declarations"
}

// constants holds the values of constants by package.name. Those with a type of their own are kinds, and are left out.
type constants map[string]ast.Expr

func constantsOf(files []*file) constants {
	all := constants{}
	for _, f := range files {
		for _, decl := range f.tree.Decls {
			if f.name != "pinned" {
				all.add(f.name, decl)
			}
		}
	}
	return all
}

func (c constants) add(pkg string, decl ast.Decl) {
	group, is := decl.(*ast.GenDecl)
	if !is || group.Tok != token.CONST {
		return
	}
	for _, spec := range group.Specs {
		if s := spec.(*ast.ValueSpec); s.Type == nil {
			for i, value := range s.Values {
				c[pkg+"."+s.Names[i].Name] = value
			}
		}
	}
}

var (
	// words matches a word next to a space, which no name, key or subject has.
	words = regexp.MustCompile(`\pL\pL:? | \pL\pL`)
	// prose matches an expression whose value is a message.
	prose = regexp.MustCompile(`\.(Error\(\)|Message|Reason|Why|What|Seen|Fix|Hint|Problem)$`)
	// lasting matches what may be looked for in a message: pinned words, or a separator.
	lasting = regexp.MustCompile(`^(pinned\.\w+|":? ")$`)
	// search matches the functions that look for their second argument in their first.
	search = regexp.MustCompile(`^(strings|bytes)\.(Contains|Count|Cut|CutPrefix|CutSuffix|EqualFold|HasPrefix|HasSuffix|Index|LastIndex|` +
		`Replace|ReplaceAll|Split|SplitN|SplitSeq|TrimPrefix|TrimSuffix)$`)
)

// readings returns the places below a node that look for words, or search a message.
func (c constants) readings(f *file, root ast.Node) (found []ast.Node) {
	for node := range ast.Preorder(root) {
		if local, is := node.(*ast.DeclStmt); is && local.Decl.(*ast.GenDecl).Tok == token.CONST {
			c = maps.Clone(c)
			c.add(f.name, local.Decl)
		}
		if c.reads(f, node) {
			found = append(found, node)
		}
	}
	return found
}

func (c constants) reads(f *file, node ast.Node) bool {
	hasWords := func(e ast.Expr) bool { return c.hasWords(f.name, e) }
	switch n := node.(type) {
	case *ast.BinaryExpr:
		isError := func(e ast.Expr) bool { return strings.HasSuffix(types.ExprString(e), ".Error()") }
		return (n.Op == token.EQL || n.Op == token.NEQ) && (hasWords(n.X) || hasWords(n.Y) || isError(n.X) || isError(n.Y))
	case *ast.CaseClause:
		return slices.ContainsFunc(n.List, hasWords)
	case *ast.CallExpr:
		switch name := types.ExprString(n.Fun); {
		case search.MatchString(name):
			text, sought := types.ExprString(n.Args[0]), types.ExprString(n.Args[1])
			ofPostgres := f.localName("github.com/jackc/pgx/v5/pgconn") != "" && strings.HasSuffix(text, ".Message")
			return !ofPostgres && (hasWords(n.Args[1]) || prose.MatchString(text) && !lasting.MatchString(sought))
		case name == "slices.Contains", name == "slices.Index":
			return hasWords(n.Args[0]) || hasWords(n.Args[1]) || prose.MatchString(types.ExprString(n.Args[1]))
		case name == "strings.NewReplacer":
			for i := 0; i < len(n.Args); i += 2 {
				if hasWords(n.Args[i]) {
					return true
				}
			}
		case strings.HasPrefix(name, "regexp."):
			return slices.ContainsFunc(n.Args, hasWords)
		}
	}
	return false
}

// hasWords reports whether an expression in a package is made of constants or literals with words.
func (c constants) hasWords(pkg string, e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return e.Op == token.ADD && (c.hasWords(pkg, e.X) || c.hasWords(pkg, e.Y))
	case *ast.CompositeLit:
		return slices.ContainsFunc(e.Elts, func(element ast.Expr) bool { return c.hasWords(pkg, element) })
	case *ast.CallExpr: // a conversion
		return types.ExprString(e.Fun) == "[]byte" && c.hasWords(pkg, e.Args[0])
	case *ast.Ident:
		return c.hasWords(pkg, c[pkg+"."+e.Name])
	case *ast.SelectorExpr:
		return c.hasWords(types.ExprString(e.X), c[types.ExprString(e)])
	}
	return words.MatchString(stringOf(e))
}
