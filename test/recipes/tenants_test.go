package recipes_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	sharedSetup    = "Set up the shared outbox"
	tenantConsumer = "One tenant's consumer"
)

// tenants is an operator who follows docs/tenants.md, without a superuser.
type tenants struct {
	*shell
	page  page
	polls bool
	js    jetstream.JetStream
	// owner is a session of the database's owner. ownerURL and appURL log in as that role, and as the application.
	owner            *pgx.Conn
	ownerURL, appURL string
	bridge           *testkit.Process

	mu sync.Mutex
	// delivered holds the bodies that the consumer has posted, in order.
	delivered []string
}

func withBothKinds(t *testing.T, test func(*testing.T, *tenants)) {
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			pg, nats := testkit.Postgres(t), testkit.NATS(t)
			superuser := pg.PlainDatabase(t)
			o := &tenants{page: readPage(t, "docs/tenants.md"), polls: kind == "poll", js: nats.JetStream(t), ownerURL: pg.Owner(t, superuser)}
			o.owner = testkit.Connect(t, o.ownerURL)
			o.shell = newShell(t, "DATABASE_URL="+o.ownerURL, "NATS_URL="+nats.URL(), "TIDEGATE_SLOT_VERIFY_INTERVAL=1s")

			// What a managed service does for its customer. Before PostgreSQL 16, no other role can give REPLICATION.
			testkit.Exec(t, superuser, "CREATE EXTENSION postgis; CREATE ROLE app LOGIN PASSWORD 'app'")
			if !o.polls {
				testkit.Exec(t, superuser, "CREATE ROLE tidegate LOGIN REPLICATION PASSWORD 'gate'")
				o.write("tidegate.password", "gate")
			}
			app, err := url.Parse(superuser)
			o.must(err)
			app.User = url.UserPassword("app", "app")
			o.appURL = app.String()
			test(t, o)
		})
	}
}

func (o *tenants) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

// code returns the nth block of a language below a heading, counted from 0.
func (o *tenants) code(heading, language string, n int) string {
	o.t.Helper()
	blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(o.page[heading], -1)
	if n >= len(blocks) {
		o.t.Fatalf("the page has only %d blocks of %s below %q", len(blocks), language, heading)
	}
	return blocks[n][1]
}

// sql runs statements in the owner's session.
func (o *tenants) sql(text string) {
	o.t.Helper()
	for _, sql := range statement.FindAllString(text, -1) {
		if _, err := o.owner.Exec(o.t.Context(), sql); err != nil {
			o.t.Fatalf("%s: %v", sql, err)
		}
	}
}

func (o *tenants) awaitZero(query string) {
	o.t.Helper()
	testkit.Eventually(o.t, time.Minute, func() bool { return testkit.Value[int](o.t, o.ownerURL, query) == 0 }, "%s returns 0", query)
}

// configure runs the page's init with more flags, and then its SQL and doctor.
func (o *tenants) configure(flags string) {
	o.t.Helper()
	if o.polls {
		flags += " --source-kind poll"
	}
	first, rest, _ := strings.Cut(o.code(sharedSetup, "sh", 1), "\n")
	o.run(first + flags + "\n" + strings.TrimSuffix(rest, "tidegate run\n"))
}

func (o *tenants) config() string {
	text, err := os.ReadFile(filepath.Join(o.dir, "tidegate.yaml"))
	o.must(err)
	return string(text)
}

// entries returns the entries of outboxes below a heading.
func (o *tenants) entries(heading string) string {
	return strings.TrimPrefix(o.code(heading, "yaml", 0), "outboxes:\n")
}

// list replaces the entries of outboxes.
func (o *tenants) list(entries ...string) {
	o.write("tidegate.yaml", regexp.MustCompile(`(?m)^outboxes:\n(?:(?: .*)?\n)*`).ReplaceAllLiteralString(o.config(), "outboxes:\n"+strings.Join(entries, "")))
}

func (o *tenants) grant() { o.run(strings.Split(o.code(sharedSetup, "sh", 1), "\n")[1]) }

func (o *tenants) startBridge() {
	o.t.Helper()
	o.bridge = o.start("exec tidegate run --log-format json")
	started := `"msg":"streaming"`
	if o.polls {
		started = `"msg":"polling"`
	}
	o.bridge.WaitLog(o.t, time.Minute, started)
}

func (o *tenants) stop(p *testkit.Process) {
	o.t.Helper()
	p.Signal(o.t, syscall.SIGTERM)
	if log := o.finish(p); strings.Contains(log, selfcheck.MissingRowsWarning) {
		o.t.Errorf("the bridge has reported a loss:\n%s", log)
	}
}

// startConsumer starts the consumer of acme.
func (o *tenants) startConsumer() *testkit.Process {
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil && r.Method == http.MethodPost {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.delivered = append(o.delivered, string(body))
		}
	}))
	o.t.Cleanup(endpoint.Close)
	consumer := o.start("exec " + strings.Replace(o.code(tenantConsumer, "sh", 0), "http://127.0.0.1:8080", endpoint.URL, 1))
	o.awaitDelivered(1)
	o.sql(o.code(tenantConsumer, "sql", 0))
	return consumer
}

func (o *tenants) awaitDelivered(n int) (bodies []string) {
	o.t.Helper()
	testkit.Eventually(o.t, time.Minute, func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		bodies = slices.Clone(o.delivered)
		return len(bodies) >= n
	}, "the consumer gets %d events", n)
	return bodies
}

func (o *tenants) stream() jetstream.Stream {
	stream, err := o.js.Stream(o.t.Context(), "OUTBOX")
	o.must(err)
	return stream
}

// awaitStored waits until the stream has stored n messages since it was created, and fails if it has stored more.
func (o *tenants) awaitStored(n uint64) {
	o.t.Helper()
	var last uint64
	testkit.Eventually(o.t, time.Minute, func() bool {
		last = o.stream().CachedInfo().State.LastSeq
		return last >= n
	}, "the stream stores %d messages", n)
	if last != n {
		o.t.Fatalf("the stream has stored %d messages, not %d", last, n)
	}
}

// awaitParked repeats a command that lists parked rows until its output has a text.
func (o *tenants) awaitParked(command, text string) {
	o.t.Helper()
	testkit.Eventually(o.t, time.Minute, func() bool { return strings.Contains(o.run(command), text) }, "%s shows %q", command, text)
}

// wantNothingLost fails if a command reports a fault, or has something to publish.
func (o *tenants) wantNothingLost() {
	o.t.Helper()
	address := regexp.MustCompile(`"address":"([^"]+)"`).FindStringSubmatch(o.bridge.Log())[1]
	for command, want := range map[string]string{
		"status --bridge " + address: "OK ", "verify --all": "Every row is stored once", "recover --yes --all": "", "doctor": " 0 fail",
		`maintain --postgres-url "$DATABASE_URL"`: "",
	} {
		out := o.run("tidegate " + command)
		if !strings.Contains(out, want) || regexp.MustCompile(`(?i)deleted before|lacks|Published \d|\b[1-9]\d* (rows? )?(is |are )?(missing|lost)`).MatchString(out) {
			o.t.Errorf("tidegate %s printed:\n%s", command, out)
		}
	}
}

// leave deletes the rows of a tenant, and does what the page's nats command does.
func (o *tenants) leave(tenant string) {
	o.t.Helper()
	const heading = "4. Delete its rows, and then its messages"
	o.sql(strings.ReplaceAll(o.code(heading, "sql", 0), "acme", tenant))
	purge := regexp.MustCompile(`^nats stream purge OUTBOX --subject '(\S+)' --force\n$`).FindStringSubmatch(o.code(heading, "sh", 0))
	if purge == nil {
		o.t.Fatal("the page has another nats command")
	}
	o.must(o.stream().Purge(o.t.Context(), jetstream.WithPurgeSubject(strings.ReplaceAll(purge[1], "acme", tenant))))
}

// unpublishable inserts a row whose headers are no object, and one that waits behind it. Both are about an aggregate of a type.
func unpublishable(table, aggregateType string) string {
	return fmt.Sprintf(`INSERT INTO %s (aggregate_type, aggregate_id, event_type, headers, payload)
		VALUES ('%[2]s', '1', 'Bad', '[1]', '"bad"'), ('%[2]s', '1', 'Waits', NULL, '"waited"')`, table, aggregateType)
}

func TestTenantsSignUpAndLeave(t *testing.T) {
	withBothKinds(t, func(t *testing.T, o *tenants) {
		o.run(o.code(sharedSetup, "sh", 0))
		o.sql(o.code(sharedSetup, "sql", 0))
		o.configure(" --outbox outbox")
		for line := range strings.Lines(o.code(sharedSetup, "yaml", 0)) {
			if !strings.Contains(o.config(), line) {
				t.Errorf("the file of init lacks %q:\n%s", line, o.config())
			}
		}
		o.startBridge()

		// acme has the stream's first and last message, and a parked row.
		const signUp = "A tenant signs up"
		emit := func(tenant string) {
			testkit.Exec(t, o.appURL, strings.ReplaceAll(o.code(signUp, "sql", 1), "acme", tenant))
		}
		o.sql(o.code(signUp, "sql", 0))
		emit("acme")
		consumer := o.startConsumer()
		testkit.Exec(t, o.appURL, "SET search_path = acme, public;"+unpublishable("outbox", "order"))
		const finish = "2. Let the bridge finish its rows"
		o.awaitParked("tidegate parked list", "order/{acme,1}")
		o.sql(strings.ReplaceAll(o.code(signUp, "sql", 0), "acme", "bolt"))
		emit("bolt")
		o.awaitStored(2)
		if lastID(t, o.js, "OUTBOX", "outbox.bolt.order.1") == "" {
			t.Fatal("the second message is not of bolt")
		}

		o.sql(o.code("1. Stop its writes", "sql", 0))
		if _, err := testkit.Connect(t, o.appURL).Exec(t.Context(), o.code(signUp, "sql", 1)); err == nil {
			t.Fatal("a tenant without a schema has written an event")
		}
		if out := o.run(o.code(finish, "sh", 0)); !strings.Contains(out, "order/{acme,1}") {
			t.Fatalf("the parked row is not listed:\n%s", out)
		}
		o.run(o.code(finish, "sh", 1))
		o.awaitParked(o.code(finish, "sh", 0), "No row is parked")
		if o.polls {
			o.awaitZero(o.code(finish, "sql", 0))
		}
		if got := o.awaitDelivered(2); !slices.Equal(got, []string{`{"total": 4999}`, `"waited"`}) {
			t.Errorf("the consumer of acme has got %q", got)
		}
		o.stop(consumer)
		o.run(o.code("3. Retire its consumers", "sh", 0))
		o.leave("acme")
		o.wantNothingLost()

		// A restart finds the newest message gone, and the next event shows that nothing came before it.
		o.bridge.Kill(t)
		o.startBridge()
		emit("bolt")
		o.awaitStored(4)
		o.run("tidegate parked forget --all --yes")
		o.wantNothingLost()
		if state := o.stream().CachedInfo().State; state.Msgs != 2 || state.LastSeq != 4 {
			t.Fatalf("the stream is %+v, want only the two messages of bolt", state)
		}

		// The last tenant empties the stream, which is noticed.
		o.leave("bolt")
		if code := o.bridge.Wait(t, time.Minute); code != 6 {
			t.Fatalf("exit code %d after the stream was emptied:\n%s", code, o.bridge.Log())
		}
		o.run("tidegate accept --yes")

		const features = "Map features"
		o.sql(o.code(features, "sql", 0))
		o.list(o.entries(sharedSetup), o.entries(features))
		o.grant()
		o.startBridge()
		o.sql(o.code(signUp, "sql", 0))
		testkit.Exec(t, o.appURL, strings.NewReplacer("acme", "bolt", "13.405", "9.99").Replace(o.code(features, "sql", 1)))
		testkit.Exec(t, o.appURL, o.code(features, "sql", 1))
		o.awaitStored(6)
		for tenant, place := range map[string]string{"acme": "[13.405,52.52]", "bolt": "[9.99,52.52]"} {
			m, err := o.stream().GetLastMsgForSubject(t.Context(), "geo."+tenant+".>")
			o.must(err)
			if !strings.Contains(string(m.Data), place) || m.Header.Get("Tidegate-Aggregate-Id") != "{"+tenant+",42}" {
				t.Errorf("the feature of %s is %v %s", tenant, m.Header, m.Data)
			}
		}
		o.wantNothingLost()
		o.stop(o.bridge)
	})
}

// The writers use prepared statements, and name the table with its schema. They write to every order before, during and after the move.
func TestATenantMovesToTheSharedOutboxUnderWrites(t *testing.T) {
	withBothKinds(t, func(t *testing.T, o *tenants) {
		o.run(o.code(sharedSetup, "sh", 0))
		for _, tenant := range []string{"acme", "bolt"} {
			o.sql(fmt.Sprintf(`CREATE SCHEMA %[1]s; CREATE TABLE %[1]s.outbox (LIKE outbox INCLUDING ALL);
				GRANT USAGE ON SCHEMA %[1]s TO app; GRANT SELECT, INSERT ON %[1]s.outbox TO app`, tenant))
		}
		o.sql("CREATE TABLE orders (id int PRIMARY KEY, version int); GRANT ALL ON orders TO app")
		o.configure(" --outbox acme.outbox --outbox bolt.outbox")
		listed := strings.SplitAfter(o.code("Listed outboxes", "yaml", 0), "\n")
		acme, bolt := listed[1], listed[2]
		o.list(acme, bolt)
		o.startBridge()
		application := startWriters(t, o.appURL, `INSERT INTO acme.outbox (aggregate_type, aggregate_id, event_type, aggregate_version, payload)
			SELECT 'order', $1::int, 'changed', $2::int, jsonb_build_array($1::int, $2::int) FROM pg_sleep(0.03) RETURNING id`)
		application.awaitMore(t, writerCount*ordersPerWriter)
		o.startConsumer()
		testkit.Exec(t, o.appURL, unpublishable("acme.outbox", "job"))

		shared := o.entries(sharedSetup)
		o.sql(o.code(sharedSetup, "sql", 0))
		const withSlot, withPolling = "2. With a slot: let the old outbox finish", "2. With polling: let the old outbox finish"
		if o.polls {
			o.sql(o.code(withPolling, "sql", 0))
			acme = o.entries(withPolling)
		}
		o.list(acme, bolt, shared)
		o.grant()
		o.stop(o.bridge)
		o.startBridge()

		const discard = "tidegate parked discard --table acme.outbox --yes"
		if o.polls {
			o.sql(o.code(withPolling, "sql", 1))
			application.awaitMore(t, 2*writerCount*ordersPerWriter)                                      // several rows of each order have to be copied
			o.awaitZero("SELECT (" + strings.TrimSuffix(o.code(withPolling, "sql", 2), ";\n") + ") - 2") // the parked rows hold up the move
			o.awaitParked("tidegate parked list", "job/1")
			o.run(discard)
			o.awaitZero(o.code(withPolling, "sql", 2))
		} else {
			o.sql(o.code(withSlot, "sql", 0))
			if out := o.run(o.code(withSlot, "sh", 0)); !strings.Contains(out, "job/1") {
				t.Fatalf("the parked row is not listed:\n%s", out)
			}
			o.sql("ROLLBACK")
			o.run(discard)
			o.sql(o.code(withSlot, "sql", 0))
			o.awaitParked(o.code(withSlot, "sh", 0), "No row matches")
		}

		o.bridge.Kill(t) // the move must not depend on a clean stop
		if o.polls {
			o.sql(o.code("3. Stop all bridges", "sql", 0))
		}
		o.awaitZero(fmt.Sprintf("SELECT %d - count(*) FROM pg_locks WHERE NOT granted", writerCount))
		o.sql(o.code("4. Replace the table", "sql", 0))
		application.awaitMore(t, writerCount*ordersPerWriter)
		caughtUp := regexp.MustCompile(`acme +deliver +OUTBOX +running +0 +- +- +0`)
		testkit.Eventually(t, time.Minute, func() bool {
			return caughtUp.MatchString(o.run(o.code("5. Let the consumers finish, and start the bridge", "sh", 0)))
		}, "the consumer has applied the old events")
		o.list(bolt, shared)
		o.startBridge()
		application.awaitMore(t, writerCount*ordersPerWriter)
		application.stop(t)

		total := testkit.Value[int](t, o.ownerURL, "SELECT sum(version) FROM orders") + 1 // and the row that has waited
		var stored []string
		for _, m := range messages(t, o.js, "OUTBOX", total) {
			body := string(m.Data())
			stored = append(stored, body)
			if order, _, isOrder := strings.Cut(body, ","); isOrder && (m.Subject() != "outbox.acme.order."+order[1:] || m.Headers().Get("Tidegate-Late") != "") {
				t.Fatalf("event %s has the subject %s, and the headers %v", body, m.Subject(), m.Headers())
			}
		}
		wantEachVersionInTurn(t, "the stream", stored)
		wantEachVersionInTurn(t, "the consumer", o.awaitDelivered(total))
		o.wantNothingLost()
		o.stop(o.bridge)
	})
}

// wantEachVersionInTurn fails unless the bodies [order, version] count the versions of each order from 1. It ignores other bodies.
func wantEachVersionInTurn(t *testing.T, where string, bodies []string) {
	t.Helper()
	last := map[int]int{}
	for _, body := range bodies {
		var order, version int
		if _, err := fmt.Sscanf(body, "[%d, %d]", &order, &version); err != nil {
			continue
		}
		if version != last[order]+1 {
			t.Fatalf("%s has version %d of order %d after version %d", where, version, order, last[order])
		}
		last[order] = version
	}
	if len(last) != writerCount*(ordersPerWriter-1) { // each writer rolls back all changes of one order
		t.Errorf("%s has %d orders", where, len(last))
	}
}
