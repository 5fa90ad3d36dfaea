package docs_test

import (
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// ownOutbox is the application's table, with a row that its former relay has published.
const ownOutbox = `SET LOCAL ROLE app;
	CREATE TABLE outbox (id uuid PRIMARY KEY, no bigserial, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
		payload jsonb NOT NULL, published_at bigint);
	INSERT INTO outbox VALUES (gen_random_uuid(), DEFAULT, 'order', '4711', 'OrderPlaced', '{}', 1768471201000)`

// TestQuickStartPublishesAnEvent runs the README's commands in a shell, against a server that asks for passwords and logs every statement.
func TestQuickStartPublishesAnEvent(t *testing.T) {
	for name, flags := range map[string]string{"slot": "", "polling": " --source-kind poll"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			followQuickStart(t, flags)
		})
	}
}

func followQuickStart(t *testing.T, flags string) {
	pg, nats := testkit.Postgres(t, testkit.Password("hunter2"), testkit.Conf("log_statement", "all")), testkit.NATS(t)
	testkit.Exec(t, pg.URL("postgres"), "CREATE ROLE app LOGIN PASSWORD 'hunter2'; CREATE ROLE other LOGIN CREATEROLE PASSWORD 'hunter2'")
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app OWNER app")
	testkit.Exec(t, pg.URL("app"), ownOutbox)
	server, err := url.Parse(pg.URL("app"))
	if err != nil {
		t.Fatal(err)
	}
	sh := newShell(t)
	addresses := strings.NewReplacer("\\\n", "", "127.0.0.1:5432", server.Host, "127.0.0.1:4222", nats.Address())
	page := addresses.Replace(read(t, "../README.md"))
	commands := commandsUnder(t, page, "Quick start", 4)
	grants := commands[1]
	sh.want(commands[0]+flags, 0, `\nNext: tidegate init --sql \| psql .*'postgres:[^ ]*'\n$`)
	for _, role := range []string{"app", "other"} {
		sh.want(strings.Replace(grants, "postgres@", role+"@", 1), 3, "role "+role+" cannot finish this script.*\nHINT: .*this script again")
	}
	sh.want(grants, 0, `next: tidegate doctor\n$`)
	sh.want(strings.Replace(grants, "postgres@", "app@", 1), 0, `next: tidegate doctor\n$`)
	if flags != "" { // the table has a mark of its former relay
		sh.want(commands[2], 3, `accept\s+--yes`)
		sh.want(submatch("`(tidegate accept --yes)`", page), 0, "Accepted the takeover")
	}
	sh.want(commands[2], 0, `\nNext: tidegate run\n$`)
	bridge := sh.start("exec " + commands[3])
	bridge.WaitLog(t, time.Minute, "tidegate explain ID")

	testkit.Exec(t, pg.URL("app"), regexp.MustCompile(`INSERT INTO[^;]+`).FindString(page))
	stream, err := nats.JetStream(t).Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, func() bool {
		m, err := stream.GetMsg(t.Context(), 1)
		return err == nil && m.Subject == "outbox.order.4711" && string(m.Data) == `{"total": 4999}` &&
			(flags == "" || testkit.Value[bool](t, pg.URL("app"), "SELECT count(*) = 2 FROM outbox WHERE published_at BETWEEN 1e12 AND 1e13"))
	}, "the new row is the first message, and polling has marked it")
	sh.want(regexp.MustCompile(`tidegate explain [0-9a-f-]+`).FindString(page), 0, `(?m)^state +published$`)

	deliver := sh.receive("postgres://postgres@"+server.Host+"/app", `outbox.order.4711 OrderPaid {"total": 4999}`+"\n")

	sh.want("ls -l tidegate.password; cat tidegate.yaml", 0, `^-rw-------`)
	if password := strings.TrimSpace(read(t, filepath.Join(sh.dir, "tidegate.password"))); strings.Contains(sh.printed+bridge.Log()+deliver.Log()+pg.Log(), password) {
		t.Error("the password is in the configuration, an output or a log")
	}
	if flags != "" {
		bridge.Kill(t)
		testkit.Exec(t, pg.URL("app"), "ALTER TABLE outbox ALTER published_at SET DEFAULT 0")
		sh.want("tidegate doctor", 3, `not\s+NULL\s+in\s+new\s+rows`)
	}
}

// shell runs command lines in a folder of its own.
type shell struct {
	t            *testing.T
	dir, printed string
	// env has further variables, which override the usual ones.
	env []string
}

func newShell(t *testing.T) *shell {
	t.Helper()
	s := &shell{t: t, dir: t.TempDir()}
	if err := os.Symlink(testkit.Binary(t).Path(), filepath.Join(s.dir, "tidegate")); err != nil {
		t.Fatal(err)
	}
	return s
}

// receive follows the tutorial's step "Receive the events" on a database, and expects the endpoint to print arrival. It returns deliver.
func (s *shell) receive(database, arrival string) *testkit.Process {
	s.t.Helper()
	s.env = append(s.env, "DATABASE_URL="+database)
	_, section, _ := strings.Cut(read(s.t, "tutorial.md"), "Receive the events\n")
	steps := readSteps(strings.ReplaceAll(section, "127.0.0.1:8080", s.saveEndpoint()))
	if len(steps) != 3 {
		s.t.Fatalf("want deliver, the endpoint and the grants, but found %d steps", len(steps))
	}

	endpoint, deliver := s.start("exec "+steps[1].script), s.start("exec "+steps[0].script)
	endpoint.WaitLog(s.t, time.Minute, arrival)
	if endpoint.Log() != arrival {
		s.t.Errorf("the endpoint prints %q, not %q", endpoint.Log(), arrival)
	}

	s.want(submatch(`(?s)^(psql .*')`, steps[2].script), 0, `^$`)
	s.want(steps[2].script, 0, `(?m)^printer +\w+ +OUTBOX +running `)
	return deliver
}

// saveEndpoint writes the tutorial's endpoint.py with a free port, and returns its address.
func (s *shell) saveEndpoint() string {
	s.t.Helper()
	number, err := pgcluster.FreePort()
	if err != nil {
		s.t.Fatal(err)
	}

	port := strconv.Itoa(number)
	script := strings.Replace(submatch("(?s)```python\n(.*?)```", read(s.t, "tutorial.md")), "8080", port, 1)
	if err := os.WriteFile(filepath.Join(s.dir, "endpoint.py"), []byte(script), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return "127.0.0.1:" + port
}

func (s *shell) start(line string) *testkit.Process {
	env := []string{"HOME=" + s.dir, "PATH=" + s.dir + ":" + os.Getenv("PATH"), "LC_ALL=C", "PGPASSWORD=hunter2", "TIDEGATE_HTTP_LISTEN=127.0.0.1:0"}
	return testkit.Command(s.t, append(env, s.env...), "sh", "-c", "cd && "+line)
}

// want runs a line, and checks its exit code and output.
func (s *shell) want(line string, code int, pattern string) {
	s.t.Helper()
	p := s.start(line)
	if got := p.Wait(s.t, time.Minute); got != code || !regexp.MustCompile(pattern).MatchString(p.Log()) {
		s.t.Fatalf("%s ends with %d, want %d and %q:\n%s", line, got, code, pattern, p.Log())
	}
	s.printed += p.Log()
}
