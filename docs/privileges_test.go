package docs_test

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// split is how privileges are divided among the roles of a new user. The role app owns the outbox.
type split struct {
	// first is the role that runs init.
	first string
	// admin is the role that can be asked to run a statement, or "".
	admin string
	// databaseOwner owns the database.
	databaseOwner string
	// flags are added to the README's first command.
	flags string
}

// TestQuickStartWorksByItsOwnOutput takes the first command from the README, and each later one from what was printed.
func TestQuickStartWorksByItsOwnOutput(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]split{
		"superuser":                    {first: "postgres", databaseOwner: "app"},
		"administrator first":          {first: "admin", admin: "admin", databaseOwner: "app"},
		"owner first":                  {first: "app", admin: "admin", databaseOwner: "app"},
		"database of an administrator": {first: "admin", admin: "admin", databaseOwner: "admin"},
		"managed service":              {first: "admin", admin: "admin", databaseOwner: "app", flags: " --provider azure"},
		"owner alone":                  {first: "app", databaseOwner: "app", flags: " --source-kind poll"},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "administrator first" { // TestQuickStartPublishesAnEvent has the superuser, and polling
				testkit.Long(t)
			}
			t.Parallel()
			s.follow(t)
		})
	}
}

func (s split) follow(t *testing.T) {
	pg := testkit.Postgres(t, testkit.Password("hunter2"))
	nats := testkit.NATS(t)
	testkit.Exec(t, pg.URL("postgres"), "CREATE ROLE app LOGIN PASSWORD 'hunter2'; CREATE ROLE admin LOGIN CREATEROLE REPLICATION PASSWORD 'hunter2'")
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app OWNER "+s.databaseOwner)
	testkit.Exec(t, pg.URL("app"), "GRANT CREATE ON SCHEMA public TO app; "+ownOutbox+"; GRANT SELECT ON outbox TO admin")
	server, err := url.Parse(pg.URL("app"))
	if err != nil {
		t.Fatal(err)
	}
	page := strings.NewReplacer("\\\n", "", "postgres@127.0.0.1:5432", s.first+"@"+server.Host, "127.0.0.1:4222", nats.Address()).Replace(read(t, "../README.md"))
	user := newcomer{
		first:          submatch(`(?m)^\$ (.*)`, page) + s.flags,
		hasReplication: testkit.Value[bool](t, pg.URL("app"), "SELECT current_setting('server_version_num')::int >= 160000"),
	}
	if s.admin != "" {
		server.User = url.UserPassword(s.admin, "hunter2")
		user.adminURL = server.String()
	}

	sh := newShell(t)
	line := user.first
	var outputs []string
	for line != "tidegate run" {
		p := sh.start(line)
		p.Wait(t, time.Minute)
		t.Logf("$ %s\n%s", line, p.Log())
		if slices.Contains(outputs, p.Log()) || len(outputs) == 7 {
			t.Fatal("the steps do not lead to tidegate run")
		}
		outputs = append(outputs, p.Log())
		line = user.next(t, line, p.Log())
	}
	sh.start("exec "+line).WaitLog(t, time.Minute, "tidegate explain ID")
	testkit.Exec(t, pg.URL("app"), submatch(`(INSERT INTO[^;]+)`, page))
	stream, err := nats.JetStream(t).Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, func() bool {
		m, err := stream.GetMsg(t.Context(), 1)
		return err == nil && string(m.Data) == `{"total": 4999}`
	}, "the new row is the first message")
}

// newcomer knows the first command, and what the administrator may do, if there is one.
type newcomer struct {
	first, adminURL string
	hasReplication  bool
}

// next follows the output of a command, and returns the command to run after it.
func (n newcomer) next(t *testing.T, line, output string) string {
	t.Helper()
	command := submatch(`(?i)\bnext: (.*)\n$`, output)
	owner := submatch(`Run this script again as (\w+),`, output)
	statement := submatch(`then run this script again:\n(.*;)\n`, output)
	switch {
	case line == "tidegate doctor" && regexp.MustCompile(`tidegate\s+accept\s+--yes`).MatchString(output): // the former relay has marked a row
		return "tidegate accept --yes"
	case command != "":
		return command
	case owner != "":
		return regexp.MustCompile(`//\w+@`).ReplaceAllString(line, "//"+owner+"@")
	case statement == "":
		t.Fatal("the output has no next step")
	case n.adminURL == "":
		return n.repeat(submatch(`If nobody may create roles, (.*)`, output))
	case strings.Contains(statement, " REPLICATION") && !n.hasReplication:
		return n.repeat(submatch(`If nobody may grant replication, (.*)`, output))
	}
	testkit.Exec(t, n.adminURL, statement)
	return line
}

// repeat returns the first command, with and without the flags that advice names.
func (n newcomer) repeat(advice string) string {
	line := n.first
	for _, flag := range regexp.MustCompile(`--[a-z-]+`).FindAllString(submatch(`without (.*)`, advice), -1) {
		line = regexp.MustCompile(flag+` \S+`).ReplaceAllString(line, "")
	}
	return line + submatch(`repeat your first tidegate init with( [^,.]+)`, advice)
}

// submatch returns what the group of a pattern matches first, or "".
func submatch(pattern, text string) string {
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		return ""
	}
	return m[1]
}
