package remove_test

import (
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// beginWithProgram begins a parallel test that runs the built program many times. -short, and so `make test`, leaves it out; .ci/run does not.
// The tests that use a scene check the rules about what is deleted without that program.
func beginWithProgram(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("runs the built program many times")
	}
	t.Parallel()
}

// site is a source in a managed database. Its administrator owns the database and has CREATEROLE, and only the bridge has REPLICATION.
// In its SQL and configuration, {admin}, {app} and {bridge} stand for roles, {db} for the database, and {name} for the source.
// The outbox, the publication and the stream have the name of the source.
type site struct {
	*testing.T
	nats *testkit.NATSServer
	js   jetstream.JetStream

	superuser  string // URL of the database
	natsURL    string
	kind, name string
	resetter   string // the role in --admin-url
}

const siteConfig = `
source: {name: {name}, kind: %s}
postgres: {url: %q}
nats: {url: %q}
slot: {name: {db}_{name}, publication: {name}, snapshot: publish}
streams: [{name: {name}}]
outboxes: [{table: public.{name}, stream: {name}, subject: "{name}.{aggregate_type}"}]
`

const (
	createOutbox = `DROP TABLE IF EXISTS {name}; CREATE TABLE {name} (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL,
		event_type text NOT NULL, payload jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);` + insertEvent
	insertEvent = "INSERT INTO {name} (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'Seeded', '{}')"
)

// withBothKinds runs a test with a slot and with polling, on a source that has published one event.
func withBothKinds(t *testing.T, test func(site)) {
	beginWithProgram(t)
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(newSite(t, kind, testkit.SharedPostgres(t), testkit.NATS(t)).withSource("app"))
		})
	}
}

func newSite(t *testing.T, kind string, pg *testkit.PG, nats *testkit.NATSServer) site {
	s := site{T: t, nats: nats, js: nats.JetStream(t), natsURL: nats.URL(), superuser: pg.PlainDatabase(t), kind: kind, name: "app", resetter: "{admin}"}
	s.exec("postgres", `CREATE ROLE {admin} LOGIN CREATEROLE PASSWORD 'secret'; CREATE ROLE {bridge} LOGIN REPLICATION PASSWORD 'secret';
		ALTER DATABASE {db} OWNER TO {admin}; GRANT CREATE ON SCHEMA public TO PUBLIC`)
	s.exec("{admin}", "CREATE ROLE {app} LOGIN")
	return s
}

// withSource sets up a source as the administrator, and publishes one event.
func (s site) withSource(name string) site {
	s.name = name
	s.exec("{admin}", createOutbox)
	testkit.Exec(s, s.url("{admin}"), s.run(0, "init", "--sql"))
	s.publishSeed()
	return s
}

func (s site) expand(text string) string {
	u, _ := url.Parse(s.superuser)
	db := path.Base(u.Path)
	return strings.NewReplacer("{db}", db, "{admin}", "admin_"+db, "{app}", "app_"+db, "{bridge}", "bridge_"+db, "{name}", s.name).Replace(text)
}

func (s site) url(role string) string {
	u, _ := url.Parse(s.superuser)
	u.User = url.UserPassword(s.expand(role), "secret")
	return u.String()
}

func (s site) exec(role, sql string) {
	s.Helper()
	testkit.Exec(s, s.url(role), s.expand(sql))
}

func (s site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s site) call(args ...string) testkit.Call {
	return testkit.Call{Args: args, Config: fmt.Sprintf(s.expand(siteConfig), s.kind, s.url("{bridge}"), s.natsURL)}
}

func (s site) run(wantCode int, args ...string) string {
	s.Helper()
	code, out := testkit.Binary(s).Run(s, time.Minute, s.call(args...))
	if code != wantCode {
		s.Fatalf("%s: exit code %d, want %d:\n%s", args, code, wantCode, out)
	}
	return out
}

func (s site) reset(wantCode int, flags ...string) string {
	s.Helper()
	out := s.run(wantCode, append([]string{"remove", s.name, "--reset", "--admin-url", s.url(s.resetter)}, flags...)...)
	s.Log(out)
	return out
}

// resetInVain is reset for a call that must change nothing.
func (s site) resetInVain(wantCode int, flags ...string) string {
	s.Helper()
	before := s.belongings()
	out := s.reset(wantCode, flags...)
	s.wantBelongings(before)
	return out
}

// publishSeed runs the bridge until the stream has exactly one message, and the row is confirmed or marked.
func (s site) publishSeed() {
	s.Helper()
	bridge := testkit.Binary(s).Start(s, s.call("run"))
	if s.kind == "wal" {
		bridge.WaitLog(s, time.Minute, "initial copy complete")
	} else {
		marked := s.expand("SELECT published_at IS NOT NULL FROM {name}")
		testkit.Eventually(s, time.Minute, func() bool { return testkit.Value[bool](s, s.superuser, marked) }, "the row is marked")
	}
	env.Stop(s, bridge)
	gone := s.expand("SELECT count(*) = 0 FROM pg_stat_activity WHERE usename = '{bridge}'")
	testkit.Eventually(s, time.Minute, func() bool { return testkit.Value[bool](s, s.superuser, gone) }, "the bridge's sessions end")
	if last := s.stream().CachedInfo().State.LastSeq; last != 1 {
		s.Fatalf("the stream has stored %d messages, want 1", last)
	}
}

func (s site) stream() jetstream.Stream {
	s.Helper()
	stream, err := s.js.Stream(s.Context(), s.name)
	s.must(err)
	return stream
}

// addInbox creates an inbox as a role. Its consumer has the name of the source, and has applied one event.
func (s site) addInbox(role string) {
	created := s.stream().CachedInfo().Created.UTC().Format(time.RFC3339Nano)
	s.exec(role, inbox.Schema)
	s.exec(role, `INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects) VALUES ('{name}', '{name}@`+created+`', 1, 1, '');
		INSERT INTO tidegate_inbox.processed VALUES ('{name}', '{name}/public.{name}/1')`)
}

// belongings lists what the source has in PostgreSQL and NATS. A thing that was deleted and created again reads differently.
func (s site) belongings() string {
	s.Helper()
	query := `SELECT 'slot at ' || confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = '{db}_{name}'
		UNION ALL SELECT 'publication ' || oid FROM pg_publication WHERE pubname = '{name}'
		UNION ALL SELECT 'published ' || tablename FROM pg_publication_tables WHERE pubname = '{name}'`
	if testkit.Value[bool](s, s.superuser, "SELECT to_regnamespace('tidegate_inbox') IS NOT NULL") {
		query += ` UNION ALL SELECT 'inbox of ' || stream FROM tidegate_inbox.reader WHERE consumer = '{name}'
			UNION ALL SELECT 'inbox has ' || msg_id FROM tidegate_inbox.processed WHERE consumer = '{name}'`
	}

	inNATS := map[string]uint64{}
	ownKey := regexp.MustCompile(`^\$KV\.(tidegate|tidegate_parked\.\w+)\.` + s.name + `(\.|$)`)
	names := s.js.StreamNames(s.Context())
	for name := range names.Name() {
		stream, err := s.js.Stream(s.Context(), name)
		s.must(err)
		info, err := stream.Info(s.Context(), jetstream.WithSubjectFilter(">"))
		s.must(err)
		if name == s.name {
			inNATS["stream of "+info.Created.String()] = info.State.Msgs
		}
		for subject, revisions := range info.State.Subjects {
			if ownKey.MatchString(subject) {
				inNATS[subject] = revisions
			}
		}
	}
	s.must(names.Err())
	return fmt.Sprint(testkit.Column[string](s, s.superuser, s.expand(query)), inNATS)
}

func (s site) wantBelongings(want string) {
	s.Helper()
	if got := s.belongings(); got != want {
		s.Errorf("source %s has\n%s, and had\n%s", s.name, got, want)
	}
}

func (s site) wantTexts(out string, texts ...string) {
	s.Helper()
	for _, text := range texts {
		if !strings.Contains(out, s.expand(text)) {
			s.Errorf("the output lacks %q", s.expand(text))
		}
	}
}

// follow does what the first advice of a refusal says.
func (s site) follow(out string) site {
	s.Helper()
	find := func(pattern string) []string {
		return regexp.MustCompile("what to do: " + pattern).FindStringSubmatch(out)
	}
	if m := find(`name role (\w+) in --admin-url`); m != nil {
		s.resetter = m[1]
	} else if m := find(`run this as role (\w+), .*?: (.*;)`); m != nil {
		s.exec(m[1], m[2])
	} else if m := find(`.*Have the owner of the database run this.*\n(.*;)`); m != nil {
		s.exec("{admin}", m[1])
	} else if m := find(`.*Have (\w+) run this.*((?:\n.*;)+)`); m != nil {
		s.exec(m[1], m[2])
	} else if m := find(`.*Have a superuser .*\n(.*;)`); m != nil {
		s.exec("postgres", m[1])
	} else {
		s.Fatal("the advice cannot be followed")
	}
	return s
}
