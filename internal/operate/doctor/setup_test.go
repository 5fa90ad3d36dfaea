package doctor_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"
	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// setup is a bridge's configuration and servers. A test breaks it, runs doctor, applies only the fix that doctor proposes, and runs
// doctor again.
type setup struct {
	*testing.T
	pg     *testkit.PG
	nats   *testkit.NATSServer
	url    string // of the database, as its owner
	config map[string]any
	option doctor.Options
	nsc    *testkit.NATSOperator // nil unless the server is in operator mode
	user   string                // NATS user, if the server requires a login; a fix may change its permissions
}

const outboxSQL = `CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, aggregate_type text NOT NULL,
	aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb, created_at timestamptz NOT NULL DEFAULT now())`

// newSetup returns a set-up in which no check fails. Its outbox is in a schema of the database; the schema has the
// set-up's name.
func newSetup(t *testing.T, pg *testkit.PG, nats *testkit.NATSServer, name, database string) *setup {
	s := &setup{T: t, pg: pg, nats: nats, user: "tidegate", url: database + "&search_path=" + name + ",public"}
	s.exec("CREATE SCHEMA " + name)
	s.exec(outboxSQL)
	s.config = map[string]any{
		"source":   map[string]any{"name": name},
		"postgres": map[string]any{"url": s.url},
		"slot":     map[string]any{"name": "s_" + name, "publication": name},
		"streams":  []any{map[string]any{"name": strings.ToUpper(name)}},
		"outboxes": []any{map[string]any{"table": name + ".outbox", "kind": "event", "subject": name + ".{aggregate_type}.{aggregate_id}"}},
		"nats":     map[string]any{"url": nats.URL()},
		"publish":  map[string]any{"max_row": "1MiB"},
	}
	s.Cleanup(func() {
		s.admin("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name IN ('s_" + name + "', left('s_" + name + "_' || database, 56)) AND database = current_database() AND NOT active")
	})
	return s
}

// exec runs statements as the tables' owner, with the names of this set-up.
func (s *setup) exec(sql string) {
	s.Helper()
	testkit.Exec(s, s.url, s.withOwnNames(sql))
}

// withOwnNames replaces publication tidegate and schema app by those of this set-up.
func (s *setup) withOwnNames(sql string) string {
	return strings.NewReplacer("PUBLICATION tidegate", "PUBLICATION "+s.get("slot.publication"), "USAGE ON SCHEMA app", "USAGE ON SCHEMA "+s.get("source.name")).Replace(sql)
}

// admin runs a statement as superuser over the socket, which also works where the bridge cannot connect.
func (s *setup) admin(sql string) {
	s.Helper()
	s.adminIn(s.database(), sql)
}

func (s *setup) adminIn(database, sql string) {
	s.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	conn, err := s.pg.Connect(ctx, database)
	if err != nil {
		s.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err := conn.Exec(ctx, sql); err != nil {
		s.Fatalf("%s: %v", sql, err)
	}
}

func (s *setup) database() string {
	u, err := url.Parse(s.url)
	if err != nil {
		s.Fatal(err)
	}
	return strings.TrimPrefix(u.Path, "/")
}

// useRole makes the bridge log in as a new role with these attributes.
func (s *setup) useRole(attributes string) string {
	s.Helper()
	role := "role_" + s.get("source.name")
	s.exec("CREATE ROLE " + role + " LOGIN PASSWORD 'p' " + attributes)
	s.exec("GRANT USAGE ON SCHEMA app TO " + role)
	s.Cleanup(func() {
		s.admin("REASSIGN OWNED BY " + role + " TO postgres; DROP OWNED BY " + role + "; DROP ROLE " + role)
	})
	u, err := url.Parse(s.url)
	if err != nil {
		s.Fatal(err)
	}
	u.User = url.UserPassword(role, "p")
	s.set("postgres.url", u.String())
	return role
}

// useInitRole makes the bridge and the operator's commands use the role that tidegate init prints. It needs its own database. The test
// fails if the role is refused anything.
func (s *setup) useInitRole() *leastprivilege.Role {
	s.Helper()
	role := leastprivilege.New(s, s.pg, s.url)
	s.set("postgres.url", role.URL)
	role.Grant(s, s.text(), nil)
	return role
}

// useInitPermissions does the same as useInitRole, and also applies the NATS permissions that tidegate init prints. It needs its own
// NATS server.
func (s *setup) useInitPermissions() {
	s.Helper()
	role := s.useInitRole()
	s.set("nats.url", s.nats.BridgeURL())
	leastprivilege.Permit(s, s.text(), nil, s.nats)
	role.Watch(s, s.nats)
}

// createPublication creates the publication and, if slot is true, the slot, as run would.
func (s *setup) createPublication(slot bool) {
	s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert, update', publish_via_partition_root = true)")
	if slot {
		s.exec("SELECT pg_create_logical_replication_slot('" + s.get("slot.name") + "', 'pgoutput')")
	}
}

func (s *setup) get(path string) string {
	top, key, _ := strings.Cut(path, ".")
	if s.config == nil {
		return ""
	}
	return fmt.Sprint(s.config[top].(map[string]any)[key])
}

var index = regexp.MustCompile(`^([a-z_]+)\[(\d+)\]$`)

// set changes a key of the configuration, such as "outboxes[0].columns.id".
func (s *setup) set(path string, value any) {
	s.Helper()
	at := s.config
	parts := strings.Split(path, ".")
	for _, part := range parts[:len(parts)-1] {
		if m := index.FindStringSubmatch(part); m != nil {
			i, _ := strconv.Atoi(m[2])
			at = at[m[1]].([]any)[i].(map[string]any)
			continue
		}
		if at[part] == nil {
			at[part] = map[string]any{}
		}
		at = at[part].(map[string]any)
	}
	at[parts[len(parts)-1]] = value
}

func (s *setup) text() string {
	s.Helper()
	text, err := json.Marshal(s.config) // JSON is YAML
	if err != nil {
		s.Fatal(err)
	}
	return string(text)
}

func (s *setup) load() *config.Config {
	s.Helper()
	file := filepath.Join(s.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(s.text()), 0o600); err != nil {
		s.Fatal(err)
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		s.Fatal(err)
	}
	return cfg
}

func (s *setup) runDoctor() []doctor.Finding {
	s.Helper()
	all, err := doctor.Run(s.Context(), s.load(), s.option)
	if err != nil {
		s.Fatal(err)
	}
	return all
}

// apply carries out a step, without changing its text.
func (s *setup) apply(step doctor.Step) {
	s.Helper()
	switch step.Kind {
	case doctor.SQL:
		s.admin(step.Text)
		markExecuted(step)
	case doctor.Restart:
		s.pg.Restart(s, testkit.Fast)
	case doctor.HBA:
		s.prependHBARule(step.Text)
	case doctor.Config:
		path, text, _ := strings.Cut(step.Text, ": ")
		var value any
		decode := json.Unmarshal
		if strings.HasPrefix(text, "[") {
			decode = yaml.Unmarshal
		}
		if decode([]byte(text), &value) != nil {
			value = text
		}
		s.set(path, value)
	case doctor.NATS:
		if strings.HasPrefix(step.Text, "nsc ") {
			s.nsc.Script(s, step.Text)
		} else {
			s.natsCommand(step.Text)
		}
	case doctor.NATSConf:
		s.natsConf(step.Text)
	case doctor.Command:
		s.command(step.Text)
	case doctor.Do: // manual work
	}
}

// prependHBARule makes a line the first rule in pg_hba.conf.
func (s *setup) prependHBARule(line string) {
	file := filepath.Join(s.pg.DataDir(), "pg_hba.conf")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, append([]byte(line+"\n"), text...), 0o600)
	}
	if err != nil {
		s.Fatal(err)
	}
}

var angled = regexp.MustCompile(`<[^>]*>`)

// command runs a tidegate command as printed. Text in angle brackets is replaced by the URL of the database as its
// owner, and printed SQL is executed.
func (s *setup) command(text string) {
	s.Helper()
	args := strings.Fields(angled.ReplaceAllString(text, s.url))[1:]
	code, output := testkit.Binary(s).Run(s, time.Minute, testkit.Call{Args: args, Config: s.text()})
	if code != 0 {
		s.Fatalf("%s ended with %d: %s", text, code, output)
	}
	if slices.Contains(args, "--sql") {
		s.admin(output)
	}
}

// natsConf adds to the server's configuration: permissions to the user's block, and JetStream settings to the existing
// jetstream block.
func (s *setup) natsConf(text string) {
	s.Helper()
	switch {
	case strings.HasPrefix(text, "permissions"):
		text = userConf(s.user, text)
	case strings.HasPrefix(text, "jetstream {"):
		text = fmt.Sprintf("jetstream { store_dir: %q, %s", s.nats.StoreDir(), strings.TrimPrefix(text, "jetstream {"))
	}
	s.nats.Reconfigure(s, testkit.NATSConf(text))
}

func userConf(user, permissions string) string {
	return fmt.Sprintf("authorization { users: [ { user: %s, password: p\n %s\n} ] }", user, permissions)
}

// natsCommand does what the nats CLI would.
func (s *setup) natsCommand(text string) {
	s.Helper()
	words := strings.Fields(text)
	if len(words) < 4 || words[0] != "nats" || words[1] != "stream" {
		s.Fatalf("the test cannot run this command: %s", text)
	}
	js := s.nats.JetStream(s)
	c := jetstream.StreamConfig{Name: words[3]}
	if words[2] == "edit" {
		stream, err := js.Stream(s.Context(), words[3])
		if err != nil {
			s.Fatal(err)
		}
		c = stream.CachedInfo().Config
	}
	for _, word := range words[4:] {
		name, value, _ := strings.Cut(strings.TrimPrefix(word, "--"), "=")
		s.streamFlag(&c, name, strings.Trim(value, "'"))
	}
	if _, err := js.CreateOrUpdateStream(s.Context(), c); err != nil {
		s.Fatalf("%s: %v", text, err)
	}
}

func (s *setup) streamFlag(c *jetstream.StreamConfig, name, value string) {
	s.Helper()
	number, numberErr := strconv.Atoi(value)
	period, periodErr := time.ParseDuration(value)
	var err error
	switch name {
	case "force", "defaults":
	case "subjects":
		c.Subjects = strings.Split(value, ",")
	case "discard":
		c.Discard = map[string]jetstream.DiscardPolicy{"new": jetstream.DiscardNew, "old": jetstream.DiscardOld}[value]
	case "storage":
		c.Storage = map[string]jetstream.StorageType{"file": jetstream.FileStorage, "memory": jetstream.MemoryStorage}[value]
	case "max-age":
		c.MaxAge, err = period, periodErr
	case "dupe-window":
		c.Duplicates, err = period, periodErr
	case "replicas":
		c.Replicas, err = number, numberErr
	case "max-msg-size":
		c.MaxMsgSize, err = int32(number), numberErr
	case "max-msgs-per-subject":
		c.MaxMsgsPerSubject, err = int64(number), numberErr
	default:
		s.Fatalf("the test does not support the flag --%s of the nats CLI", name)
	}
	if err != nil {
		s.Fatal(err)
	}
}

// expected describes the finding that a test expects from doctor.
type expected struct {
	check, object string
	level         doctor.Level
	seen          string   // part of Finding.Seen
	alsoFailing   []string // other checks that fail for the same cause
	// unstored is set if the outbox has a row that is in neither slot nor stream. After the fix, a bridge must store every row once.
	unstored bool
	// byHand does what the manual steps of the fix describe. It runs before the other steps.
	byHand func(*setup)
}

// checkFix expects this problem and no other, applies its fix, and expects that no check fails any more and this one is ok.
func (s *setup) checkFix(want expected) {
	s.Helper()
	if want.unstored {
		s.insert()
	}
	all := s.runDoctor()
	problem := s.find(all, want)
	for _, f := range all {
		if f.Level == doctor.Fail && f.Check != want.check && !slices.Contains(want.alsoFailing, f.Check) {
			s.Errorf("doctor also reports %s %s: %s", f.Check, f.Object, f.Seen)
		}
	}
	if s.Failed() {
		return
	}
	applied := want.byHand != nil
	if applied {
		want.byHand(s)
	}
	checkApplication := func() {}
	if slices.ContainsFunc(problem.Fix, func(step doctor.Step) bool { return step.Kind == doctor.SQL }) {
		checkApplication = s.watchApplication(problem)
	}
	for _, step := range problem.Fix {
		s.apply(step)
		applied = applied || step.Kind != doctor.Do
	}
	checkApplication()
	if !applied {
		s.Fatalf("no step of the fix could be applied: %+v", problem.Fix)
	}
	var left []string
	testkit.Eventually(s, 10*time.Second, func() bool { // settings take effect a moment later
		left = nil
		for _, f := range s.runDoctor() {
			if f.Level == doctor.Fail || f.Check == want.check && f.Level != doctor.OK {
				left = append(left, fmt.Sprintf("%s %s %s: %s", f.Level, f.Check, f.Object, f.Seen))
			}
		}
		return len(left) == 0
	}, "no problem remains after %+v; remaining: %v", problem.Fix, lazily{&left})
	if want.unstored {
		s.runUntilStored(func() {})
	}
}

func (s *setup) insert() {
	s.Helper()
	s.exec("INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'made')")
}

// runOnce runs a bridge for a while, with no more privileges than it needs. It needs a database of its own.
func (s *setup) runOnce() {
	s.Helper()
	s.useInitRole()
	s.runUntilStored(s.insert)
}

// runUntilStored runs a bridge, calls do, and waits until each row of the outbox is stored exactly once.
func (s *setup) runUntilStored(do func()) {
	s.Helper()
	bridge := testkit.Binary(s).Start(s, testkit.Call{Args: []string{"run"}, Config: s.text()})
	bridge.WaitReady(s, 30*time.Second)
	do()
	name := s.get("source.name")
	table := audit.Outbox(name)
	table.Name, table.OrderBy = name+".outbox", "created_at"
	if testkit.Value[bool](s, s.url, "SELECT atttypid <> 'uuid'::regtype FROM pg_attribute WHERE attrelid = $1::text::regclass AND attname = 'id'", table.Name) {
		table.CreatedAt = "created_at" // part of the message id
	}
	testkit.AllStored(s, 30*time.Second, s.url, s.nats, strings.ToUpper(name), table)
	bridge.Signal(s, syscall.SIGTERM)
	bridge.Wait(s, 30*time.Second)
	testkit.Eventually(s, 30*time.Second, func() bool {
		return testkit.Value[bool](s, s.url, "SELECT NOT active FROM pg_replication_slots WHERE slot_name = $1", s.get("slot.name"))
	}, "the walsender of the stopped bridge has ended")
}

// lazily formats the texts when they are printed, not when they are passed.
type lazily struct{ of *[]string }

func (l lazily) String() string { return strings.Join(*l.of, "; ") }

func (s *setup) find(all []doctor.Finding, want expected) doctor.Finding {
	s.Helper()
	for _, f := range all {
		if f.Check == want.check && f.Level == want.level && strings.Contains(f.Seen, want.seen) && strings.HasSuffix(f.Object, want.object) {
			if f.Why == "" && f.Level != doctor.OK {
				s.Errorf("%s does not explain why it matters", f.Check)
			}
			return f
		}
	}
	var text strings.Builder
	out, _, _ := screen.New(&text, &text)
	doctor.Print(out, all, true)
	s.Fatalf("no finding %+v in\n%s", want, text.String())
	return doctor.Finding{}
}

// openTransaction opens a transaction that has written, and leaves it open until the test ends.
func (s *setup) openTransaction(sql string) *pgx.Conn {
	conn := testkit.Connect(s, s.url)
	if _, err := conn.Exec(s.Context(), "BEGIN"); err != nil {
		s.Fatal(err)
	}
	if _, err := conn.Exec(s.Context(), sql); err != nil {
		s.Fatal(err)
	}
	return conn
}
