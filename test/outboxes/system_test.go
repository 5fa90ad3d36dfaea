// Package outboxes_test runs tidegate on the outbox tables of frameworks, as a new user would: with the configuration of
// init --url and the privileges of init --sql. Each file in testdata names its origin. The frameworks themselves are not run.
package outboxes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const patience = time.Minute

// system is a database with the table and the rows of a file in testdata, and a NATS server.
type system struct {
	*testing.T
	url    string // as the table's owner
	role   *leastprivilege.Role
	nats   *testkit.NATSServer
	insert string // the file's rows
	file   string // of the configuration
	env    map[string]string
	// skipped counts the rows that the first start leaves out.
	skipped int
}

func newEmptySystem(t *testing.T) *system {
	t.Helper()
	return newSystemOn(t, testkit.SharedPostgres(t))
}

func newSystemOn(t *testing.T, pg *testkit.PG) *system {
	t.Helper()
	s := &system{T: t, url: pg.PlainDatabase(t), nats: testkit.NATS(t), file: filepath.Join(t.TempDir(), "tidegate.yaml")}
	s.role = leastprivilege.New(t, pg, s.url)
	s.env = map[string]string{"TIDEGATE_SLOT_NAME": s.role.Name} // the tests share a cluster
	return s
}

func newSystem(t *testing.T, file string) *system {
	t.Helper()
	s := newEmptySystem(t)
	sql := read(t, filepath.Join("testdata", file+".sql"))
	_, s.insert, _ = strings.Cut(sql, "\n-- Rows\n")
	testkit.Exec(t, s.url, sql)
	return s
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func (s *system) call(args ...string) testkit.Call {
	return testkit.Call{Args: append(args, "--config", s.file), Env: s.env}
}

// command returns the output of a command that must succeed.
func (s *system) command(args ...string) string {
	s.Helper()
	code, out := testkit.Binary(s).Run(s, patience, s.call(args...))
	if code != 0 {
		s.Fatalf("%s ended with %d:\n%s", args[0], code, out)
	}
	return out
}

// draft writes the configuration, calls accept, and returns what init prints.
func (s *system) draft(kind string) string {
	s.Helper()
	defer s.accept()
	return s.command("init", "--url", s.url, "--role", s.role.Name, "--nats-url", s.nats.URL(), "--source-kind", kind, "-o", s.file)
}

// sourceQuestion matches a question about the whole source, up to the # of its first answer.
var sourceQuestion = regexp.MustCompile(`(?m)^  \w+: !choose\n(?:  # .*\n)*  #`)

// accept gives the first answer to the questions about the whole source: a slot is right, old rows are published, and polling may delete.
// It adds no column.
func (s *system) accept() {
	s.Helper()
	testkit.AddNoColumn(s, s.file)
	if err := os.WriteFile(s.file, []byte(sourceQuestion.ReplaceAllString(read(s.T, s.file), "  ")), 0o600); err != nil {
		s.Fatal(err)
	}
}

// grant grants the privileges. For polling, it also confirms the takeover of the rows that the framework has marked, if there are any.
func (s *system) grant() {
	s.Helper()
	grants := s.file + ".sql"
	s.command("init", "--sql", "--force", "-o", grants)
	leastprivilege.RunScript(s, s.url, read(s.T, grants))
	if strings.Contains(read(s.T, s.file), "kind: poll") {
		s.command("accept", "--yes")
	}
}

// start grants the privileges, asks the doctor, and starts the bridge.
func (s *system) start() *testkit.Process {
	s.Helper()
	s.grant()
	const optional = `fix: ALTER TABLE "public"."feature_outbox" ADD previous_routing_key text;` // publishing does not need it
	out := strings.Replace(s.command("doctor"), optional, "", 1)
	for _, step := range s.allows().Fix { // nor this
		out = strings.Replace(out, "fix: "+step.Text, "", 1)
	}
	for _, unwanted := range []string{"fix: ALTER TABLE", "fix: CREATE INDEX", "would be parked", "could not check its rows"} {
		if strings.Contains(out, unwanted) {
			s.Errorf("doctor prints %q:\n%s", unwanted, out)
		}
	}
	if !strings.Contains(out, "\nNext: tidegate run") {
		s.Errorf("doctor does not name the next command:\n%s", out)
	}
	bridge := testkit.Binary(s).Start(s, s.call("run"))
	bridge.WaitReady(s, patience)
	return bridge
}

func (s *system) stop(bridge *testkit.Process) {
	s.Helper()
	bridge.Signal(s, syscall.SIGTERM)
	if code := bridge.Wait(s, patience); code != 0 {
		s.Errorf("run ended with %d", code)
	}
}

// messages waits until the stream has n messages, and returns them by the ids of their rows. The test fails if it has more.
func (s *system) messages(n int) map[string]*jetstream.RawStreamMsg {
	s.Helper()
	js := s.nats.JetStream(s)
	var stream jetstream.Stream
	testkit.Eventually(s, patience, func() bool {
		var err error
		stream, err = js.Stream(s.Context(), "OUTBOX")
		return err == nil && stream.CachedInfo().State.Msgs >= uint64(n)
	}, "the stream has %d messages", n)
	stored, byID := stream.CachedInfo().State.Msgs, map[string]*jetstream.RawStreamMsg{}
	for i := range stored {
		m, err := stream.GetMsg(s.Context(), i+1)
		if err != nil {
			s.Fatal(err)
		}
		byID[m.Header.Get("Tidegate-Id")] = m
	}
	if stored != uint64(n) || len(byID) != n {
		s.Errorf("%d messages of %d rows, want %d", stored, len(byID), n)
	}
	return byID
}

// verify requires that tidegate verify compares n rows with n messages, and finds nothing.
func (s *system) verify(n int) {
	s.Helper()
	out := s.command("verify", "--json")
	for name, want := range map[string]int{"rows": n, "messages": n, "older": 0, "parked": 0, "unpublished": 0} {
		if !strings.Contains(out, fmt.Sprintf("%q: %d,", name, want)) {
			s.Errorf("verify does not count %d as %s:\n%s", want, name, out)
		}
	}
}

// count returns the number of a table's rows that meet a condition.
func (s *system) count(table, condition string) int {
	s.Helper()
	return testkit.Value[int](s, s.url, "SELECT count(*)::int FROM "+table+" WHERE "+condition)
}

// definition returns a table's columns, constraints and triggers.
func (s *system) definition(table string) string {
	s.Helper()
	return testkit.Value[string](s, s.url, `SELECT concat(
		array(SELECT (attname, atttypid, attnotnull) FROM pg_attribute WHERE attrelid = t AND attnum > 0 ORDER BY attnum),
		array(SELECT conname FROM pg_constraint WHERE conrelid = t ORDER BY 1),
		array(SELECT tgname FROM pg_trigger WHERE tgrelid = t ORDER BY 1)) FROM to_regclass($1) t`, table)
}
