// Package names_test makes up names, and runs what tidegate prints about them.
//
// The names have quotes, backslashes and line breaks. The test runs what init, migrate and doctor print through psql and bash, and then
// starts the bridge. To try more names:
//
//	TEST_LONG=1 go test ./test/names -seeds 100
package names_test

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var seeds = flag.Int("seeds", 5, "how many sets of names to make up")

func TestMain(m *testing.M) { testkit.Main(m) }

var pieces = []string{
	`'`, `"`, `\`, `\'`, `$`, `$$`, `$_$`, `$1`, `%`, `%s`, `%I`, `;`, `--`, `; -- `, `/*`, " ", "\n", "\r", "\t", "\x1b", "ü", "ß", "A", ":x", ",", "#", "{x}", "`",
}

// canaries leave a trace if a name is run: a table or a file called canary.
var canaries = []string{
	`';CREATE TABLE canary();--`, `\';CREATE TABLE canary();--`, `";CREATE TABLE canary();--`, `$$;CREATE TABLE canary();--`,
	"\nCREATE TABLE canary();--", "\n\\! touch canary\n", "$(touch canary)", "';touch canary;'", "\n fix: CREATE TABLE canary();\n",
}

// world is a database with made-up names, and a folder in which commands run.
type world struct {
	*testing.T
	random   *rand.Rand
	url, dir string // url is the superuser's
	sql      *pgx.Conn
	env      []string
	nats     *testkit.NATSServer
	role     string
}

// name returns a name of at most 63 bytes.
func (w *world) name(prefix string) string {
	for range 1 + w.random.IntN(4) {
		prefix += pieces[w.random.IntN(len(pieces))]
	}
	if w.random.IntN(2) == 0 {
		prefix += canaries[w.random.IntN(len(canaries))]
	}
	return prefix
}

// The test quotes without the code that it tests.
func ident(names ...string) string { return pgx.Identifier(names).Sanitize() }
func literal(text string) string   { return "$test$" + text + "$test$" }

func (w *world) exec(format string, args ...any) {
	w.Helper()
	if _, err := w.sql.PgConn().Exec(w.Context(), fmt.Sprintf(format, args...)).ReadAll(); err != nil {
		w.Fatal(err)
	}
}

// command runs a program with pipes, and returns its standard output, and after a failure also its errors. It must end with one of the codes.
func (w *world) command(input string, codes []int, program string, args ...string) string {
	w.Helper()
	var out, problems bytes.Buffer
	cmd := exec.CommandContext(w.Context(), program, args...)
	cmd.Dir, cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = w.dir, w.env, strings.NewReader(input), &out, &problems
	if err := cmd.Run(); !slices.Contains(codes, cmd.ProcessState.ExitCode()) {
		w.Fatalf("%s %q: %v\n%s%s\ninput: %s", program, args, err, &out, &problems, input)
	} else if err != nil {
		return out.String() + problems.String()
	}
	return out.String()
}

func (w *world) tidegate(args ...string) string {
	w.Helper()
	return w.command("", []int{0}, testkit.Binary(w).Path(), args...)
}

// psql runs SQL in the database's own encoding, as psql does in a pipe.
func (w *world) psql(sql string) {
	w.Helper()
	w.psqlEnds(0, sql)
}

func (w *world) psqlEnds(code int, sql string) (output string) {
	w.Helper()
	bin, err := pgcluster.FindBinaries()
	if err != nil {
		w.Fatal(err)
	}
	return w.command(sql, []int{code}, filepath.Join(bin, "psql"), "-qX", "-v", "ON_ERROR_STOP=1", w.url)
}

var (
	sqlFix  = regexp.MustCompile(`(?m)^ *fix: ([A-Z]{2,} (?:.*"\n {14})*.*;)$`)
	natsFix = regexp.MustCompile(`(?m)^ *fix: (nats stream add .*)$`)
)

// follow runs doctor's fixes until no check fails. It returns how many it has run.
func (w *world) follow() (fixes int) {
	w.Helper()
	for range 4 {
		report := w.command("", []int{0, 1, 3}, testkit.Binary(w).Path(), "doctor")
		if strings.Contains(report, " 0 fail,") {
			return fixes
		}
		var done []string
		for _, fix := range sqlFix.FindAllStringSubmatch(report, -1) {
			// Settings and functions of the server are not about names.
			if sql := fix[1]; !slices.Contains(done, sql) && !strings.Contains(sql, " SYSTEM ") && !strings.Contains(sql, " FUNCTION ") {
				w.psql(sql)
				done = append(done, sql)
			}
		}
		for _, fix := range natsFix.FindAllStringSubmatch(report, -1) {
			w.addStream(fix[1])
			done = append(done, fix[1])
		}
		if fixes += len(done); len(done) == 0 {
			w.Fatalf("doctor has no fix to run:\n%s", report)
		}
	}
	w.Fatal("doctor's fixes do not help: " + w.tidegate("doctor"))
	return fixes
}

var streamItem = regexp.MustCompile(`(?m)^( +)- name: .*\n`)

// leaveStreamToUser sets create: false, so that doctor prints the command that adds the stream.
func (w *world) leaveStreamToUser() {
	w.Helper()
	config := w.config()
	if !streamItem.MatchString(config) {
		w.Fatalf("the configuration has no stream:\n%s", config)
	}
	if err := os.WriteFile(filepath.Join(w.dir, "tidegate.yaml"), []byte(streamItem.ReplaceAllString(config, "$0$1  create: false\n")), 0o600); err != nil {
		w.Fatal(err)
	}
}

func (w *world) config() string {
	w.Helper()
	text, err := os.ReadFile(filepath.Join(w.dir, "tidegate.yaml"))
	if err != nil {
		w.Fatal(err)
	}
	return string(text)
}

// addStream runs a command in a shell, and creates the stream that the nats CLI would have been asked for.
func (w *world) addStream(command string) {
	w.Helper()
	args := strings.Split(w.command("", []int{0}, "bash", "-c", `nats() { printf '%s\0' "$@"; }; `+command), "\x00")
	subjects := strings.Split(strings.TrimPrefix(args[4], "--subjects="), ",")
	w.nats.Stream(w, jetstream.StreamConfig{Name: args[2], Subjects: subjects, Discard: jetstream.DiscardNew})
}

// outbox creates an outbox whose status is an enum. It returns its name, and the statement that adds a row.
func (w *world) outbox(schema string) (name, insert string) {
	name = w.name("o")
	table, enum, status, pending := ident(schema, name), ident(schema, w.name("e")), ident(w.name("status ")), literal(w.name("new"))
	w.exec("CREATE TYPE %s AS ENUM (%s, 'sent')", enum, pending)
	w.exec(`CREATE TABLE %s (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
		%s %s NOT NULL DEFAULT %s, %s text)`, table, status, enum, pending, ident(w.name("c")))
	return name, "INSERT INTO " + table + " (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'placed', '{}')"
}

func (w *world) table(schema string) (name, insert string) {
	name = w.name("t")
	table, enum, label := ident(schema, name), ident(schema, w.name("e")), literal(w.name("v"))
	w.exec("CREATE TYPE %s AS ENUM (%s)", enum, label)
	w.exec("CREATE TABLE %s (%s int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, %s %s DEFAULT %s)", table, ident(w.name("k")), ident(w.name("c")), enum, label)
	return name, "INSERT INTO " + table + " DEFAULT VALUES"
}

// capture lets triggers write to an outbox. It returns a statement that fires them.
func (w *world) capture(schema, outbox string) (insert string) {
	name, insert := w.table(schema)
	w.exec("ALTER TABLE %s ADD v int", ident(schema, name))
	w.psql(w.tidegate("migrate", "capture", schema+"."+name, "--columns", "v", "--outbox", schema+"."+outbox, "--url", w.url, "--sql"))
	return insert
}

// publish runs the bridge until a new row is in the stream.
func (w *world) publish(insert string) {
	w.Helper()
	config := w.config()
	bridge := testkit.Binary(w).Start(w, testkit.Call{Args: []string{"run"}, Config: config})
	w.exec("%s", insert)
	js := w.nats.JetStream(w)
	testkit.Eventually(w, 30*time.Second, func() bool {
		for info := range js.ListStreams(w.Context()).Info() {
			if !strings.HasPrefix(info.Config.Name, "KV_") && info.State.Msgs > 0 {
				return true
			}
		}
		return !bridge.Running()
	}, "no row was published:\n%s", config)
	if !bridge.Running() {
		w.Fatalf("the bridge has ended:\n%s", config)
	}
	bridge.Signal(w, syscall.SIGTERM)
	bridge.Wait(w, time.Minute)
}

// TestPrintedCommandsRun sets up a bridge twice: by the script of init, and, after that was undone, by the fixes of doctor.
func TestPrintedCommandsRun(t *testing.T) {
	pg := testkit.Postgres(t)
	for seed := range *seeds {
		mode, encoding, conforming := []string{"table", "wal", "poll"}[seed%3], []string{"UTF8", "LATIN1", "LATIN1", "UTF8", "SQL_ASCII"}[seed%5], seed%2 == 0
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed >= 3 { // each mode has had its turn
				testkit.Long(t)
			}
			t.Logf("%s in %s, standard_conforming_strings %v", mode, encoding, conforming)
			w := &world{T: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), url: pg.EncodedDatabase(t, encoding), dir: t.TempDir(), nats: testkit.NATS(t)}
			w.env, w.sql, w.role = []string{"PATH=" + os.Getenv("PATH")}, testkit.Connect(t, w.url), w.name(fmt.Sprint("r", seed))
			w.exec("SET client_encoding = 'UTF8'; ALTER DATABASE %s SET standard_conforming_strings = %v", w.sql.Config().Database, conforming)
			schema := w.name("s")
			w.exec("CREATE SCHEMA %s", ident(schema))
			create, option, kind := w.outbox, "--outbox", mode
			if mode == "table" {
				create, option, kind = w.table, "--table", "wal"
			}
			name, insert := create(schema)
			args := func() []string {
				return []string{"init", "--force", "--url", w.url, "--role", w.role, "--nats-url", w.nats.URL(), "--source-kind", kind, option, schema + "." + name}
			}
			for strings.Contains(schema+name, `"`) {
				if said := w.command("", []int{2, 5}, testkit.Binary(t).Path(), args()...); !strings.Contains(said, "double quote") {
					t.Errorf("the refusal of the table is not clear: %s", said)
				}
				schema = strings.ReplaceAll(schema, `"`, "")
				w.exec("CREATE SCHEMA IF NOT EXISTS %s", ident(schema))
				name, insert = create(schema)
			}
			script := func() string {
				w.tidegate(args()...)
				testkit.AddNoColumn(t, filepath.Join(w.dir, "tidegate.yaml"))
				return w.tidegate("init", "--sql")
			}
			if encoding == "LATIN1" && strings.ContainsAny(w.role, "üß") {
				if said := w.psqlEnds(3, script()); !strings.Contains(said, "only ASCII") {
					t.Errorf("the refusal of the role is not clear: %s", said)
				}
				w.role = strings.NewReplacer("ü", "u", "ß", "s").Replace(w.role)
			}
			w.psql(script())
			w.tidegate("doctor")
			w.command("", []int{0}, "bash", "-c", "set -e; nsc() { :; }\n"+w.tidegate("init", "--nats", "--format", "nsc"))

			w.exec("REVOKE ALL ON %s FROM %s; ALTER TABLE %[1]s REPLICA IDENTITY DEFAULT", ident(schema, name), ident(w.role))
			switch mode {
			case "table":
				w.exec("ALTER PUBLICATION tidegate_tables DROP TABLE %s", ident(schema, name))
			case "wal":
				w.exec("ALTER PUBLICATION tidegate DROP TABLE %s", ident(schema, name))
				insert = w.capture(schema, name)
			case "poll":
				w.exec("DROP INDEX %s", testkit.Value[string](t, w.url+"&client_encoding=UTF8", "SELECT indexrelid::regclass::text FROM pg_index WHERE indpred IS NOT NULL"))
			}
			w.leaveStreamToUser()
			if w.follow() == 0 {
				t.Error("doctor has missed the privileges")
			}
			w.publish(insert)

			if _, err := os.Stat(filepath.Join(w.dir, "canary")); err == nil || testkit.Value[bool](t, w.url, "SELECT to_regclass('canary') IS NOT NULL") {
				t.Error("a name was run")
			}
		})
	}
}

// TestFixesThatAddColumnsRun covers the fixes that have a comment or a DO block.
func TestFixesThatAddColumnsRun(t *testing.T) {
	w := &world{T: t, url: testkit.Postgres(t).EncodedDatabase(t, "LATIN1"), dir: t.TempDir(), nats: testkit.NATS(t)}
	w.sql = testkit.Connect(t, w.url)
	w.exec("SET client_encoding = 'UTF8'; ALTER DATABASE %s SET standard_conforming_strings = off", w.sql.Config().Database)
	const name = "ü; -- \n\\'$$"
	for i, rest := range []string{"slot: {snapshot: skip}\ntables: [{table: %q, columns: []}]", "source: {kind: poll}\noutboxes: [{table: %q}]"} {
		table := fmt.Sprint(name, i)
		w.exec("CREATE TABLE %s (id uuid, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz)", ident(table))
		config := fmt.Sprintf("postgres: {url: %q}\nnats: {url: %q}\n"+rest, w.url, w.nats.URL(), "public."+table)
		if err := os.WriteFile(filepath.Join(w.dir, "tidegate.yaml"), []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		if w.follow() == 0 {
			t.Errorf("doctor has nothing to fix with\n%s", config)
		}
	}
}
