package arch

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// ban is an import that a package must not have, directly or through another package of this module, and the reason.
type ban struct{ path, reason string }

// pure lists the packages whose results depend only on their arguments.
var pure = []string{"decoder", "event", "internal/geometry", "router", "area"}

var impure = []ban{
	{"os", "reads files or the environment"},
	{"io/fs", "reads files or the environment"},
	{"io/ioutil", "reads files or the environment"},
	{"net", "uses the network"},
	{"database/sql", "uses the network"},
	{"syscall", "calls the operating system"},
	{"log", "a library returns errors"},
	{"math/rand", "the result must depend only on the arguments"},
	{"crypto/rand", "the result must depend only on the arguments"},
	{"context", "nothing here blocks"},
	{module + "/slot", "the import must go the other way"},
	{module + "/publish", "the import must go the other way"},
	{module + "/internal", "the import must go the other way"},
	{module + "/migrations", "the import must go the other way"},
	{"github.com/jackc", "it does not depend on PostgreSQL"},
	{"github.com/nats-io", "it does not depend on NATS"},
}

// banned lists the imports that each package must not have, in addition to impure for the pure packages.
var banned = map[string][]ban{
	"decoder": {{module, "it only decodes bytes"}},
	"event": {
		{module + "/internal/geometry", "an event does not need a geometry"},
		{module + "/router", "the import must go the other way"},
		{"github.com/uber/h3-go", "package geometry computes cells"},
	},
	"internal/geometry": {
		{module + "/event", "a geometry does not depend on an event"},
		{module + "/decoder", "a geometry does not depend on a message"},
		{module + "/router", "the import must go the other way"},
	},
	"area": {
		{module + "/event", "consumers use it: it handles subjects and places, not rows"},
		{module + "/decoder", "consumers use it: it handles subjects and places, not rows"},
		{module + "/router", "consumers use it: it handles subjects and places, not rows"},
	},
	"outbox": {
		{module + "/event", "applications use it: it writes rows and reads none"},
		{module + "/decoder", "applications use it: it writes rows and reads none"},
		{module + "/router", "applications use it: it must build without a C compiler"},
		{module + "/slot", "applications use it: it must bring few modules"},
		{module + "/publish", "applications use it: it must bring few modules"},
		{module + "/migrations", "applications use it: it must bring few modules"},
		{module + "/internal", "applications use it: it must bring few modules"},
		{"github.com/nats-io", "a producer does not depend on NATS"},
	},
	"publish": {
		{"github.com/jackc", "the destination does not depend on the source"},
		{"github.com/uber/h3-go", "a message is routed before it is published"},
		{"github.com/twpayne/go-geom", "a message is routed before it is published"},
		{module + "/slot", "the destination does not depend on the source"},
		{module + "/internal/geometry", "a message is routed before it is published"},
		{module + "/router", "a message is routed before it is published"},
		{module + "/internal", "the import must go the other way"},
	},
	"internal/ordered": {
		{"github.com/jackc", "the destination does not depend on the source"},
		{module + "/slot", "the destination does not depend on the source"},
		{module + "/router", "a message is routed before it is published"},
		{module + "/internal", "the import must go the other way"},
	},
	"slot": {
		{"github.com/nats-io", "the source does not depend on the destination"},
		{module + "/publish", "the source does not depend on the destination"},
		{module + "/router", "the caller routes the rows"},
		{module + "/internal", "the import must go the other way"},
	},
	"internal/geo/features": {
		{"github.com/nats-io", "it handles only decoded messages"},
		{"github.com/jackc", "it handles only decoded messages"},
		{module + "/slot", "it handles only decoded messages"},
		{module + "/publish", "it handles only decoded messages"},
	},
	"internal/bridge/poller": {
		{module + "/internal/bridge/wal/pipeline", "package instance has what slot and polling share"},
		{module + "/internal/bridge/wal/parker", "package bucket has what slot and polling share"},
	},
	"internal/outboxsql": {
		{"github.com/nats-io", "it knows only a table"},
		{module + "/internal/config", "it knows only a table"},
	},
	"internal/operate/grants": {{module + "/internal/bridge/poller", "package outboxsql knows the privileges and the index"}},
	"internal/sandbox/audit": {
		{module + "/slot", "it must not share an error with the bridge"},
		{module + "/publish", "it must not share an error with the bridge"},
		{module + "/router", "it must not share an error with the bridge"},
		{module + "/internal/bridge/relay", "it must not share an error with the bridge"},
	},
}

func TestPurePackagesHaveNoImpureImports(t *testing.T) {
	files := source(t)
	for _, pkg := range pure {
		checkImports(t, files, pkg, impure)
	}
}

func TestPackagesHaveNoBannedImports(t *testing.T) {
	files := source(t)
	for pkg, bans := range banned {
		checkImports(t, files, pkg, bans)
	}
}

// checkImports follows the imports of a package within the module, so that no other package can hide a banned import.
func checkImports(t *testing.T, files []*file, pkg string, bans []ban) {
	t.Helper()
	if !slices.ContainsFunc(files, func(f *file) bool { return f.pkg == pkg }) {
		t.Errorf("there is no package %s", pkg)
	}
	seen := map[string]bool{}
	todo := []string{pkg}
	for len(todo) > 0 {
		at := todo[0]
		todo = todo[1:]
		if seen[at] {
			continue
		}
		seen[at] = true
		for _, f := range files {
			if f.pkg == at {
				todo = append(todo, checkFile(t, f, pkg, bans)...)
			}
		}
	}
}

// private holds, for a public package, the internal ones that lie below it, and the libraries that it needs despite a ban.
var private = map[string][]string{
	"slot": {
		"internal/pg/pgsession", "internal/pg/charset", "internal/pg/pgcatalog", "internal/pg/invalidation", "internal/pg/pgrole", "internal/pg/privilege", "internal/incident", "internal/pg/pgquote",
		"internal/text/pinned", "internal/pg/rowlimit", "internal/retry", "internal/pg/pgerr",
		"internal/process/certfault",
		"internal/pg/slotlock", "internal/process/rawio", "internal/pg/wire",
	},
	"publish": {
		"internal/text/exactjson", "internal/incident", "internal/text/shquote",
		"internal/text/pinned", "internal/process/natsreply", "internal/retry",
		"internal/process/natsfault", "internal/process/certfault", "internal/process/natsuser", "internal/process/natstier",
		"internal/text/wildcard", "internal/process/natspull", "internal/process/rawio", "internal/process/samestream",
	},
	"outbox": {"internal/pg/pgquote", "internal/geometry"},
	"event":  {"internal/text/jsonpath", "internal/text/pgarray", "internal/text/wildcard", "github.com/jackc/pgx/v5/pgtype"},
	"router": {"internal/geometry", "internal/text/pgarray"},
	"area":   {"internal/geometry"},

	"internal/pg/pgrole":    {},
	"internal/pg/privilege": {"internal/pg/pgquote"},
	"internal/ordered":      {"internal/retry"},
	"internal/incident":     {"internal/text/units"},
	"internal/pg/pgsession": {"internal/pg/pgerr", "internal/pg/pgquote", "internal/retry"},
	"internal/pg/slotlock":  {"internal/pg/pgerr", "internal/pg/pgsession", "internal/pg/pgquote", "internal/retry"},
	"internal/pg/charset":   {"internal/text/stray"},

	"internal/process/natstier":  {"internal/text/units"},
	"internal/process/natspull":  {"internal/process/natsreply", "internal/retry"},
	"internal/process/natsfault": {"internal/process/certfault", "internal/process/natsuser"},
}

// checkFile reports a file's banned imports, and returns the packages of this module that it may import.
func checkFile(t *testing.T, f *file, pkg string, bans []ban) []string {
	t.Helper()
	var allowed []string
	for _, name := range f.imports {
		i := slices.IndexFunc(bans, func(b ban) bool { return under(name, b.path) })
		if i >= 0 && !slices.Contains(private[f.pkg], strings.TrimPrefix(name, module+"/")) {
			t.Errorf("%s imports %s, which %s must not reach: %s", f.path, name, pkg, bans[i].reason)
		} else if under(name, module) {
			allowed = append(allowed, strings.TrimPrefix(name, module+"/"))
		}
	}
	return allowed
}

func TestPurePackagesHaveNoClockAndNoGoroutine(t *testing.T) {
	for _, f := range source(t) {
		if !slices.Contains(pure, f.pkg) && f.pkg != "internal/condition" {
			continue
		}
		for _, node := range f.calls("time", "Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker") {
			t.Errorf("%s: %s has no clock: the time is an argument", f.at(node), f.pkg)
		}
		ast.Inspect(f.tree, func(node ast.Node) bool {
			if _, ok := node.(*ast.GoStmt); ok {
				t.Errorf("%s: %s starts no goroutine", f.at(node), f.pkg)
			}
			return true
		})
	}
}

func TestNothingImportsACommand(t *testing.T) {
	for _, f := range source(t) {
		for _, name := range f.imports {
			if under(name, module+"/cmd") {
				t.Errorf("%s imports %s: commands must not be imported", f.path, name)
			}
		}
	}
}

// testOnly lists the packages that only tests may import.
var testOnly = []string{"testing", module + "/internal/testkit"}

func TestProgramImportsNoTestPackages(t *testing.T) {
	for _, f := range source(t) {
		if under(f.pkg, "internal/testkit") {
			continue
		}
		for _, name := range f.imports {
			for _, testPackage := range testOnly {
				if under(name, testPackage) {
					t.Errorf("%s imports %s, which is only for tests", f.path, name)
				}
			}
		}
	}
}

func TestOnlyMainEndsTheProcess(t *testing.T) {
	for _, f := range source(t) {
		if path.Base(f.path) == "main.go" && f.name == "main" {
			continue
		}
		for _, node := range append(f.calls("os", "Exit"), f.calls("log", "Fatal", "Fatalf", "Fatalln")...) {
			t.Errorf("%s: only main.go ends the process: return an error", f.at(node))
		}
	}
}

func TestNothingSleeps(t *testing.T) {
	for _, f := range source(t) {
		for _, node := range f.calls("time", "Sleep") {
			t.Errorf("%s: a sleep cannot be cancelled: wait on a timer and the context", f.at(node))
		}
	}
}
