// Package leastprivilege runs a test's bridge with the privileges that `tidegate init` proposes: a role created by the
// SQL of init --sql, and a NATS user with the permissions of init --nats. The test fails if either server refuses the
// bridge anything, unless Expect has announced it. The test itself, as application and DBA, uses its own connections.
package leastprivilege

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Role is the bridge's role for one database.
type Role struct {
	Name string
	URL  string // with the role's login

	admin    string
	expected []string
}

// New names the role for the database at its administrator's URL. The role gets the administrator's password. From now
// on, refusals in the cluster's log are noticed. Grant creates the role.
func New(t testing.TB, pg *testkit.PG, admin string) *Role {
	t.Helper()
	u, err := url.Parse(admin)
	if err != nil {
		t.Fatal(err)
	}
	r := &Role{Name: "gate_" + strings.Trim(u.Path, "/")}
	r.Follow(t, admin)
	r.WatchPostgres(t, pg)
	return r
}

// Follow points the role at the database of an administrator's URL, as is needed after a rename.
func (r *Role) Follow(t testing.TB, admin string) {
	t.Helper()
	u, err := url.Parse(admin)
	if err != nil {
		t.Fatal(err)
	}
	if password, has := u.User.Password(); has {
		u.User = url.UserPassword(r.Name, password)
	} else {
		u.User = url.User(r.Name)
	}
	r.admin, r.URL = admin, u.String()
}

// WatchPostgres makes the test fail at its end if the cluster refuses the role anything from now on.
func (r *Role) WatchPostgres(t testing.TB, pg *testkit.PG) {
	from := len(pg.Log())
	t.Cleanup(func() { r.check(t, Denials(pg.Log()[from:], r.Name)) })
}

// Grant runs the SQL of init --sql for a configuration, given as text and the environment variables that override it.
// It may run again after tables were recreated, or for other tables.
func (r *Role) Grant(t testing.TB, text string, env map[string]string) {
	t.Helper()
	cfg, err := load(t, text, env)
	if err != nil {
		t.Fatal(err)
	}
	script, err := grants.SQL(cfg, grants.SQLOptions{Role: r.Name})
	if err != nil {
		t.Fatal(err)
	}
	RunScript(t, r.admin, script)
	u, err := url.Parse(r.URL)
	if err != nil {
		t.Fatal(err)
	}
	if password, has := u.User.Password(); has {
		testkit.Exec(t, r.admin, fmt.Sprintf("ALTER ROLE %q PASSWORD '%s'", r.Name, password))
	}
}

// RunScript runs the SQL of init --sql. CREATE INDEX CONCURRENTLY runs by itself, as in psql, because it cannot run in a transaction. All
// other statements are one transaction.
func RunScript(t testing.TB, url, script string) {
	t.Helper()
	var rest strings.Builder
	var indexes []string
	for line := range strings.Lines(script) {
		if strings.HasPrefix(line, "CREATE INDEX CONCURRENTLY") {
			indexes = append(indexes, line)
		} else {
			rest.WriteString(line)
		}
	}
	for _, sql := range append([]string{rest.String()}, indexes...) {
		testkit.Exec(t, url, sql)
	}
}

// NATS adds the user of init --nats to a server, for a configuration template.
func NATS(t testing.TB, template string) testkit.NATSOption {
	t.Helper()
	text := testkit.ConfigText(t, template, map[string]string{"PG": "postgres://gate@localhost/app", "NATS": "nats://localhost", "Slot": "tidegate"})
	return testkit.NATSBridgeUser(Permissions(t, text, nil).Block("  "))
}

// Permit gives the user the permissions that a changed configuration needs. An invalid configuration changes nothing,
// because the program will refuse it.
func Permit(t testing.TB, text string, env map[string]string, servers ...*testkit.NATSServer) {
	t.Helper()
	if _, err := load(t, text, env); err != nil {
		return
	}
	for _, server := range servers {
		server.Permit(t, Permissions(t, text, env).Block("  "))
	}
}

// Watch makes the test fail at its end if the servers have refused anything.
func (r *Role) Watch(t testing.TB, servers ...*testkit.NATSServer) {
	for _, server := range servers {
		t.Cleanup(func() { r.check(t, Violations(server.Log())) })
	}
}

// Expect announces that the test provokes refusals. Each of their log lines contains one of these words.
func (r *Role) Expect(words ...string) { r.expected = append(r.expected, words...) }

func (r *Role) check(t testing.TB, refused []string) {
	for _, line := range refused {
		if !slices.ContainsFunc(r.expected, func(word string) bool { return strings.Contains(line, word) }) {
			t.Errorf("the privileges from tidegate init do not suffice: %s", line)
		}
	}
}

// Denials returns the lines of a PostgreSQL log that report a missing privilege of a role.
func Denials(log, role string) []string {
	return slices.DeleteFunc(linesWith(log, " 42501 "+role+"@"), func(line string) bool { return strings.Contains(line, " STATEMENT:") })
}

// Violations returns the lines of a nats-server log that report a missing permission.
func Violations(log string) []string { return linesWith(log, "Violation") }

func linesWith(log, part string) (lines []string) {
	for line := range strings.Lines(log) {
		if strings.Contains(line, part) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// Permissions returns the permissions of init --nats for a configuration, given as text and environment variables.
func Permissions(t testing.TB, text string, env map[string]string) *grants.Permissions {
	t.Helper()
	cfg, err := load(t, text, env)
	if err != nil {
		t.Fatal(err)
	}
	p, err := grants.NATS(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func load(t testing.TB, text string, env map[string]string) (*config.Config, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	environ := []string{}
	for name, value := range env {
		environ = append(environ, name+"="+value)
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: environ})
	return cfg, err
}
