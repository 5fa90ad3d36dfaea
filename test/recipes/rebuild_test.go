package recipes_test

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const (
	rebuildTables = historyTables + `; ALTER TABLE outbox ADD tenant text NOT NULL;
		CREATE TABLE totals (tenant text, order_id text, cents bigint, versions int[], PRIMARY KEY (tenant, order_id))`
	// One tenant's name begins with that of the other.
	rebuildEvent = `INSERT INTO outbox (tenant, aggregate_type, aggregate_id, event_type, aggregate_version, payload)
		SELECT (ARRAY['acme', 'acme2'])[$1::int % 2 + 1], 'order', $1::int::text, 'Paid', $2::int, jsonb_build_object('cents', 100 * $2::int + $1::int)
		FROM pg_sleep(0.15)`
	tenantOutbox = `outboxes: [{table: public.outbox, subject: "outbox.{column:tenant}.{aggregate_type}.{column:aggregate_id}",
  columns: {aggregate_id: {columns: [tenant, aggregate_id]}}}]`
)

// totalsEndpoint adds up amounts, with the page's statement against repeats.
type totalsEndpoint struct {
	pool  *pgxpool.Pool
	claim string

	mu sync.Mutex
	// buggy makes it add wrong amounts, and failing makes it fail on the orders 0 and 1, of which each tenant has one.
	buggy, failing bool
	// accepted counts the accepted requests by subject and id.
	accepted map[[2]string]int
}

func (e *totalsEndpoint) set(buggy, failing bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.buggy, e.failing = buggy, failing
}

func (e *totalsEndpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		return
	}
	if err := e.apply(r); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func (e *totalsEndpoint) apply(r *http.Request) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var event struct{ Cents int }
	id, idErr := url.PathUnescape(r.Header.Get("Nats-Msg-Id"))
	body, readErr := io.ReadAll(r.Body)
	if err := errors.Join(idErr, readErr, json.Unmarshal(body, &event)); err != nil {
		return err
	}
	subject := r.Header.Get("Event-Subject")
	token := strings.Split(subject, ".")
	if e.failing && len(token[3]) == 1 && token[3] < "2" {
		return errRolledBack
	}
	if e.buggy && token[1] == "acme" {
		event.Cents++
	}
	err := pgx.BeginFunc(r.Context(), e.pool, func(tx pgx.Tx) error {
		claimed, err := tx.Exec(r.Context(), e.claim, id, subject)
		if err != nil || claimed.RowsAffected() == 0 {
			return err
		}
		_, err = tx.Exec(r.Context(), `INSERT INTO totals AS t VALUES ($1, $2, $3, ARRAY[$4::text::int])
			ON CONFLICT (tenant, order_id) DO UPDATE SET cents = t.cents + excluded.cents, versions = t.versions || excluded.versions`,
			token[1], token[3], event.Cents, r.Header.Get("Tidegate-Version"))
		return err
	})
	if err == nil {
		e.accepted[[2]string{subject, id}]++
	}
	return err
}

// The steps of "Rebuild a read model" in docs/consumers.md, while the application writes. Before them, the sums of acme are wrong, and both
// tenants have parked events. The consumer billing reads the stream all the time.
func TestAReadModelIsRebuiltUnderWrites(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]rebuildCase{
		"all events":             {kind: "wal", heading: "For all events", redelivered: true},
		"one tenant":             {kind: "poll", heading: "For one tenant", redelivered: true, flags: " --partitions 4"},
		"one tenant from a copy": {kind: "wal", heading: "For one tenant", expired: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.follow(t)
		})
	}
}

type rebuildCase struct {
	kind, heading, flags string
	// redelivered means that the stream has second copies of some events, and expired that it has lost its first ones.
	redelivered, expired bool
}

func (c rebuildCase) follow(t *testing.T) {
	page, pg, server := readPage(t, "docs/consumers.md"), testkit.Postgres(t), testkit.NATS(t)
	db, js := pg.PlainDatabase(t), server.JetStream(t)
	if _, err := migrations.Up(t.Context(), db, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	const idempotent = "Make a consumer idempotent"
	testkit.Exec(t, db, rebuildTables)
	testkit.Exec(t, db, inbox.Schema)
	page.run(t, db, idempotent)
	pool, err := pgxpool.New(t.Context(), db)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	endpoint := &totalsEndpoint{pool: pool, claim: regexp.MustCompile(`INSERT INTO processed .*`).FindString(page[idempotent]), accepted: map[[2]string]int{}}
	endpoint.set(true, false)
	application := httptest.NewServer(endpoint)
	t.Cleanup(application.Close)

	forTenants := func(config string) string {
		return regexp.MustCompile(`(?m)^outboxes: .*`).ReplaceAllLiteralString(config, tenantOutbox)
	}
	scratchURL := pg.PlainDatabase(t)
	sh := newShell(t, "PRODUCTION_URL="+db, "SCRATCH_URL="+scratchURL, "INBOX_URL="+db)
	sh.write("tidegate.yaml", strings.Replace(forTenants(testkit.ConfigText(t, captureConfig, map[string]string{"PG": db, "NATS": server.URL()})),
		"{name: app}", "{name: app, kind: "+c.kind+"}", 1))
	sh.start("exec tidegate run --log-format json").WaitLog(t, time.Minute, map[string]string{"wal": `"msg":"streaming"`, "poll": `"msg":"polling"`}[c.kind])
	startInbox(t, "billing", db, js)
	deliver := func() *testkit.Process {
		return sh.start(`exec tidegate deliver shipping --inbox-url "$INBOX_URL" --to ` + application.URL + c.flags)
	}
	stop := func(p *testkit.Process) {
		p.Signal(t, syscall.SIGTERM)
		sh.finish(p)
	}
	await := func(query string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[bool](t, db, query) }, "%s", query)
	}
	awaitCaughtUp := func(name, command string) {
		t.Helper()
		caughtUp := regexp.MustCompile(name + ` +deliver +OUTBOX +running +0 +- +- +0`)
		testkit.Eventually(t, time.Minute, func() bool {
			out := sh.run(command)
			return caughtUp.MatchString(out) && !regexp.MustCompile(`^[1-9]`).MatchString(out)
		}, "%s has caught up", name)
	}

	consumer := deliver()
	w := startWriters(t, db, rebuildEvent)
	await("SELECT count(*) = 2 FROM totals WHERE order_id IN ('0', '1')")
	endpoint.set(true, true)
	await("SELECT count(DISTINCT aggregate) = 2 AND count(*) > 2 FROM tidegate_inbox.parked WHERE consumer = 'shipping' AND subject ~ '\\.[01]$'")
	if c.redelivered {
		sh.run("tidegate replay --redeliver --aggregate 'order/{acme,10}'")
		await("SELECT count(*) > 0 FROM tidegate_inbox.processed WHERE consumer = 'shipping' AND msg_id LIKE '%;replay=%'")
	}
	verify := page.block(t, "1. Check the stream, and stop the consumer", "sh")
	if c.expired {
		w.stop(t)
		awaitApplied(t, db, "billing", db)
		await("SELECT count(*) = (SELECT count(*) FROM outbox) FROM tidegate_inbox.processed WHERE consumer = 'shipping'")
		await("SELECT coalesce(min(seq), 0) = (SELECT count(*) FROM outbox) FROM tidegate_inbox.reader")
		dropOld(t, js)
		w = startWriters(t, db, rebuildEvent)
		if p := sh.start(verify); p.Wait(t, time.Minute) != 3 {
			t.Fatalf("verify does not find the expired events:\n%s", p.Log())
		}
	} else {
		sh.run(verify)
	}
	stop(consumer)
	endpoint.set(false, false)
	page.run(t, db, c.heading)
	testkit.Exec(t, db, "UPDATE tidegate_inbox.parked SET retry_at = now()") // ends the pause before the next attempt
	w.awaitMore(t, 10)

	if c.expired {
		sh.run(page.block(t, "Copy the outbox", "sh"))
		sh.write("history.yaml", forTenants(page.config(t, "Publish the copy", scratchURL, testkit.NATS(t).URL())))
		sh.start("exec "+page.block(t, "Publish the copy", "sh")).WaitLog(t, time.Minute, `"msg":"polling"`)
		commands := regexp.MustCompile(`(?m)^tidegate .*`).FindAllString(page["If events have left the stream"], -1)
		temporary := sh.start("exec " + strings.Replace(commands[0], "http://127.0.0.1:8080", application.URL, 1) + " --subjects 'outbox.acme.>'")
		awaitCaughtUp("rebuild", page.block(t, "Let the consumer read the copy", "sh"))
		stop(temporary)
		sh.run(commands[1])
	} else {
		page.run(t, db, "3. Read the stream again")
	}
	deliver()
	w.awaitMore(t, writerCount*ordersPerWriter)
	w.stop(t)
	await("SELECT coalesce(sum(cardinality(versions)), 0) >= (SELECT count(*) FROM outbox) FROM totals")
	awaitCaughtUp("shipping", "tidegate consumers")

	// The amounts follow from the application's own table, so neither the outbox nor the stream is trusted.
	want := testkit.Column[string](t, db, `SELECT format('%s %s %s', id, sum(100 * v + id), array_agg(v ORDER BY v))
		FROM orders, generate_series(1, version) AS v GROUP BY id ORDER BY id`)
	if got := testkit.Column[string](t, db, "SELECT format('%s %s %s', order_id, cents, versions) FROM totals ORDER BY order_id::int"); !slices.Equal(got, want) {
		t.Errorf("the read model is\n%q, want\n%q", got, want)
	}
	await("SELECT count(*) >= (SELECT count(*) FROM outbox) FROM applied WHERE msg_id NOT LIKE '%;replay=%'")
	if extra := testkit.Value[int](t, db, "SELECT count(*) - (SELECT sum(version) FROM orders) FROM applied WHERE msg_id NOT LIKE '%;replay=%'"); extra != 0 {
		t.Errorf("billing has applied %d events twice", extra)
	}
	endpoint.mu.Lock()
	defer endpoint.mu.Unlock()
	maps.DeleteFunc(endpoint.accepted, func(event [2]string, n int) bool { return n == 1 || strings.HasPrefix(event[0], "outbox.acme.") })
	if c.heading == "For one tenant" && len(endpoint.accepted) > 0 {
		t.Errorf("events of the other tenant were posted again: %v", endpoint.accepted)
	}
}
