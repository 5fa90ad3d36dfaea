package recipes_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// seededOutbox is what an ORM creates. Its one event has the same id after each reset.
const seededOutbox = `CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL,
		event_type text NOT NULL, payload jsonb NOT NULL, published_at timestamptz);
	INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '4711', 'Seeded', to_jsonb(clock_timestamp()))`

// releasedScript is the way to start afresh that the manual of 0.8.0 gives.
const releasedScript = `psql -q -v ON_ERROR_STOP=1 "$DATABASE_URL" <<'SQL'
DROP PUBLICATION IF EXISTS tidegate;
SELECT format('TRUNCATE %I.%I', schemaname, tablename) FROM pg_tables WHERE schemaname = 'tidegate_inbox' \gexec
SQL
tidegate remove --yes app --force --stream OUTBOX
tidegate init --sql | psql -q -v ON_ERROR_STOP=1 "$DATABASE_URL"`

const (
	resetSchema = "DROP SCHEMA public CASCADE; CREATE SCHEMA public; " + seededOutbox
	planReset   = `tidegate remove --reset --admin-url "$DATABASE_URL"`
)

// project is a source after the quick start, on a server that asks for passwords.
type project struct {
	*shell
	urlOf                  func(database string) string
	nats                   *testkit.NATSServer
	kind, name, url, table string
}

// withProject runs a test with a slot and with polling. The source app has published its seeded row.
func withProject(t *testing.T, test func(*testing.T, project)) {
	t.Helper()
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			pg := testkit.Postgres(t, testkit.Password("hunter2"))
			p := project{urlOf: pg.URL, nats: testkit.NATS(t), kind: kind}.inNewDatabase(t, "app")
			p.publishSeed(1)
			test(t, p)
		})
	}
}

func (p project) inNewDatabase(t *testing.T, name string) project {
	testkit.Exec(t, p.urlOf("postgres"), "CREATE DATABASE "+name)
	p.url = p.urlOf(name)
	return p.withOutbox(t, name, "outbox")
}

func (p project) withOutbox(t *testing.T, name, table string) project {
	p.name, p.table = name, table
	p.shell = newShell(t, "DATABASE_URL="+p.url, "NATS_URL="+p.nats.URL(), "NAME="+name, "TABLE="+table, "KIND="+p.kind)
	if table != "outbox" && p.kind == "wal" { // the database has a slot already
		p.env = append(p.env, "TIDEGATE_SLOT_NAME="+name)
	}
	p.resetTable()
	p.run(`tidegate init --url "$DATABASE_URL" --nats-url "$NATS_URL" --role $NAME --password-file password --source-kind $KIND --source-name $NAME --outbox $TABLE`)
	testkit.AddNoColumn(t, filepath.Join(p.dir, "tidegate.yaml"))
	p.run(`tidegate init --sql | psql -q -v ON_ERROR_STOP=1 "$DATABASE_URL"`)
	return p
}

func (p project) resetTable() {
	testkit.Exec(p.t, p.url, strings.ReplaceAll("DROP TABLE IF EXISTS outbox; "+seededOutbox, "outbox", p.table))
}

// reset runs the command of the manual.
func (p project) reset() string {
	command := readPage(p.t, "docs/development.md").block(p.t, "Start afresh", "sh")
	return p.run(strings.Replace(command, "--yes app", "--yes "+p.name, 1))
}

// publishSeed runs the bridge, and expects the seeded row as the last of n messages.
func (p project) publishSeed(n int) {
	t := p.t
	t.Helper()
	bridge := p.start("exec tidegate run")
	if p.kind == "wal" { // an interrupted first start begins again, and does not notice the reset
		bridge.WaitLog(t, time.Minute, "initial copy complete")
	} else {
		marked := func() bool { return testkit.Value[bool](t, p.url, "SELECT published_at IS NOT NULL FROM "+p.table) }
		testkit.Eventually(t, time.Minute, marked, "the row is marked")
	}
	got := messages(t, p.nats.JetStream(t), "OUTBOX", n)[n-1].Data()
	if want := testkit.Value[string](t, p.url, "SELECT payload::text FROM "+p.table); string(got) != want {
		t.Errorf("the stream has %s, and the outbox %s", got, want)
	}
	bridge.Signal(t, syscall.SIGTERM)
	if log := p.finish(bridge); strings.Contains(log, "tidegate recover") {
		t.Errorf("the bridge reports an incident:\n%s", log)
	}
}

// park gives a parked event to the consumer shipping of stream OUTBOX, and to billing, which reads another stream.
func (p project) park() {
	stream, err := p.nats.JetStream(p.t).Stream(p.t.Context(), "OUTBOX")
	if err != nil {
		p.t.Fatal(err)
	}
	created := stream.CachedInfo().Created.UTC().Format(time.RFC3339Nano)
	testkit.Exec(p.t, p.url, inbox.Schema)
	testkit.Exec(p.t, p.url, `INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects)
			VALUES ('shipping', 'OUTBOX@`+created+`', 1, 1, ''), ('billing', 'OUTBOX2@`+created+`', 1, 1, '');
		INSERT INTO tidegate_inbox.processed SELECT consumer, 'app/public.outbox/1' FROM tidegate_inbox.reader;
		INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers)
			SELECT consumer, 'order/1', msg_id, 'outbox.order.1', '{}' FROM tidegate_inbox.processed`)
}

func (p project) wantInboxes(want string) {
	p.t.Helper()
	for _, table := range []string{"reader", "processed", "parked"} {
		got := testkit.Value[string](p.t, p.url, "SELECT coalesce(string_agg(DISTINCT consumer, ' '), '') FROM tidegate_inbox."+table)
		if got != want {
			p.t.Errorf("table %s has rows of %q, want %q", table, got, want)
		}
	}
}

func (p project) wantFailure(command, text string) {
	p.t.Helper()
	process := p.start(command)
	if code := process.Wait(p.t, time.Minute); code == 0 || !strings.Contains(process.Log(), text) {
		p.t.Errorf("%s: exit code %d, want a failure with %q:\n%s", command, code, text, process.Log())
	}
}

// shortenDuplicateWindow limits how long a row with a reused id waits for a stream that was kept.
func (p project) shortenDuplicateWindow() {
	js := p.nats.JetStream(p.t)
	stream, err := js.Stream(p.t.Context(), "OUTBOX")
	if err != nil {
		p.t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.Duplicates = 10 * time.Second
	if _, err := js.UpdateStream(p.t.Context(), config); err != nil {
		p.t.Fatal(err)
	}
}

func (p project) wipeNATS() {
	p.nats.Stop(p.t)
	if err := os.RemoveAll(p.nats.StoreDir()); err != nil {
		p.t.Fatal(err)
	}
	p.nats.Start(p.t)
}

// wantGuide checks that the commands lead a user to the manual's section.
func (p project) wantGuide() {
	t := p.t
	refused := p.start("exec tidegate run")
	refused.Wait(t, time.Minute)
	_, hint, _ := strings.Cut(refused.Log(), "what to do:")
	if !strings.Contains(hint, "docs/development.md#start-afresh") || strings.Contains(hint, "feature") {
		t.Errorf("the hint does not lead to the guide, or mentions features:\n%s", refused.Log())
	}
}

func TestResetAfterADroppedSchema(t *testing.T) {
	withProject(t, func(t *testing.T, p project) {
		p.park()
		testkit.Exec(t, p.url, resetSchema)
		p.wantGuide()
		if p.kind == "wal" {
			const leadsThere = " >out 2>&1 || cat out; grep -q start-afresh out"
			p.run("tidegate doctor" + leadsThere)
			testkit.Exec(t, p.url, "GRANT USAGE ON SCHEMA public TO app; GRANT SELECT ON outbox TO app")
			p.run("tidegate recover" + leadsThere)
			testkit.Exec(t, p.url, "REVOKE USAGE ON SCHEMA public FROM app; REVOKE SELECT ON outbox FROM app")
		}
		p.reset()
		p.wantInboxes("billing")
		p.publishSeed(1)

		testkit.Exec(t, p.url, resetSchema)
		p.run(releasedScript)
		p.publishSeed(1)
	})
}

func TestResetAfterADroppedDatabase(t *testing.T) {
	testkit.Long(t) // the bridge and remove wait for a sign of the former database's bridge
	withProject(t, func(t *testing.T, p project) {
		testkit.Exec(t, p.urlOf("postgres"), "DROP DATABASE app WITH (FORCE)")
		testkit.Exec(t, p.urlOf("postgres"), "CREATE DATABASE app")
		p.wantFailure(planReset, "public.outbox does not exist")
		p.resetTable()
		p.wantGuide()
		grants := regexp.MustCompile(`GRANT .*;`).FindString(p.reset())
		p.publishSeed(1)

		testkit.Exec(t, p.url, inbox.Schema)
		testkit.Exec(t, p.url, grants)
		p.run("tidegate consumers")
	})
}

func TestResetWithoutRoleAndNATSCanBeRepeated(t *testing.T) {
	withProject(t, func(t *testing.T, p project) {
		p.park()
		p.resetTable()
		p.wipeNATS()
		testkit.Exec(t, p.url, "DROP OWNED BY app; DROP ROLE app")
		p.wantFailure("DATABASE_URL='"+p.urlOf("postgres")+"'; "+planReset, "--admin-url names")
		p.reset()
		p.reset()
		p.wantInboxes("billing")
		p.publishSeed(1)
	})
}

func TestResetKeepsASharedStreamAndItsInboxes(t *testing.T) {
	testkit.Long(t)
	withProject(t, func(t *testing.T, p project) {
		p.shortenDuplicateWindow()
		shop := p.inNewDatabase(t, "shop")
		shop.publishSeed(2)
		shop.park()
		shop.resetTable()
		if out := shop.reset(); !strings.Contains(out, "inbox rows of its consumers, because source app publishes to it") {
			t.Errorf("the output does not say what is kept:\n%s", out)
		}
		shop.wantInboxes("billing shipping")
		shop.publishSeed(3)
		shop.resetTable()
		shop.reset()
		shop.publishSeed(4)

		neighbour := p.start("exec tidegate run")
		neighbour.WaitLog(t, time.Minute, "tidegate explain ID")
		p.run("tidegate verify")
		neighbour.Signal(t, syscall.SIGTERM)
		p.finish(neighbour)

		p.wipeNATS() // now only the inbox shows that the stream was shared
		shop.reset()
		shop.wantInboxes("billing shipping")
	})
}

func TestResetOfTwoSourcesInOneDatabase(t *testing.T) {
	withProject(t, func(t *testing.T, p project) {
		p.shortenDuplicateWindow()
		shop := p.withOutbox(t, "shop", "shop_outbox")
		shop.publishSeed(2)
		p.resetTable()
		shop.resetTable()
		p.reset()
		shop.reset()
		p.publishSeed(3)
		shop.publishSeed(4)
	})
}

func TestResetThatIsRefusedDeletesNothing(t *testing.T) {
	withProject(t, func(t *testing.T, p project) {
		p.park()
		if out := p.run(planReset + " --json"); !strings.Contains(out, `"set_up"`) || strings.Contains(out, "SCRAM") || strings.Contains(out, "hunter2") {
			t.Errorf("the plan lacks the set-up, or has a secret:\n%s", out)
		}
		const forced = "tidegate remove --reset --yes app --force --admin-url "
		p.wantFailure(planReset+" --yes app", "--force")
		p.wantFailure(forced+"''", "needs an administrator's URL")
		p.wantFailure(forced+"'"+p.urlOf("postgres")+"'", "--admin-url leads to")

		testkit.Exec(t, p.url, "UPDATE tidegate_inbox.reader SET beat = now() + interval '30 min'")
		p.wantFailure(forced+`"$DATABASE_URL"`, `"shipping" of stream OUTBOX is running`)

		p.run(`psql "$DATABASE_URL" -c "CREATE ROLE twin LOGIN SUPERUSER PASSWORD '$(cat password)'"`)
		const withoutPassword = `"postgres://twin@${DATABASE_URL#*@}"`
		p.wantFailure(forced+withoutPassword, "connect to --admin-url")
		p.wantFailure("PGPASSWORD=$(cat password) "+forced+withoutPassword, "PGPASSWORD")

		p.wantInboxes("billing shipping")
		messages(t, p.nats.JetStream(t), "OUTBOX", 1)
	})
}

// A reset deletes events, so an incident that has left the tables alone must not lead to it.
func TestOnlyRecreatedTablesLeadToAReset(t *testing.T) {
	withProject(t, func(t *testing.T, p project) {
		incident := "REVOKE ALL ON outbox FROM app"
		if p.kind == "wal" {
			incident = "ALTER PUBLICATION tidegate SET (publish = 'update')"
		}
		testkit.Exec(t, p.url, incident)
		refused := p.start("tidegate run; tidegate doctor; tidegate status; tidegate recover")
		refused.Wait(t, time.Minute)
		if out := refused.Log(); !strings.Contains(out, "what to do:") || strings.Contains(out, "afresh") {
			t.Errorf("want a refusal without the advice to start afresh:\n%s", out)
		}
	})
}
