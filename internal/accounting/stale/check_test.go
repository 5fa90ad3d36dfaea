package stale_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const timeout = time.Minute

// outbox is one table of a test. In its SQL, @ stands for its name.
type outbox struct {
	name string
	// keys are added to its entry in outboxes, and setup changes the ordinary table.
	keys, setup string
	// write holds statements that are sent one after another. Each is one transaction.
	write []string
	// changed is what the report of row 1 names.
	changed string
}

const (
	table = `CREATE TABLE @ (id bigint PRIMARY KEY, seq bigserial, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '1',
		event_type text DEFAULT 'Made', aggregate_version int, payload jsonb DEFAULT '{}', headers jsonb, tenant text DEFAULT 'a',
		created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);`
	insert = "INSERT INTO @ (id) VALUES (1);"
	update = "UPDATE @ SET payload = '[1]' WHERE id = 1;"
	// otherWrite takes a transaction's id and its first command.
	otherWrite = "INSERT INTO orders DEFAULT VALUES;"
	// large is stored out of line.
	large = "(SELECT jsonb_agg(md5(n::text)) FROM generate_series(1, 3000) n)"
)

func (o outbox) sql(text string) string { return strings.ReplaceAll(text, "@", o.name) }

type system struct {
	*env.System
	t      *testing.T
	bridge *testkit.Process
}

func start(t *testing.T, interval string, outboxes ...outbox) *system {
	setup, entries := "CREATE TABLE orders ();", []string{}
	for _, o := range outboxes {
		setup += o.sql(table + o.setup + ";")
		entries = append(entries, o.sql("{table: public.@, stream: OUTBOX, "+o.keys+"}"))
	}
	config := strings.Replace(env.Config, "{table: public.outbox, kind: event, stream: OUTBOX}", strings.Join(entries, ", "), 1)
	s := &system{System: env.New(t, env.Options{Config: config + "slot: {verify_interval: " + interval + "}\n", Setup: setup}), t: t}
	s.bridge = s.Start(t)
	s.bridge.WaitLog(t, timeout, "initial copy complete")
	s.AwaitConfirmed(t, timeout)
	return s
}

// writeBacklog writes while no bridge runs, so that the look comes after all statements, and after other WAL.
func (s *system) writeBacklog(outboxes []outbox) {
	env.Stop(s.t, s.bridge)
	for _, o := range outboxes {
		for _, sql := range o.write {
			testkit.Exec(s.t, s.URL, o.sql(sql))
		}
	}
	testkit.Exec(s.t, s.URL, otherWrite)
	s.bridge = s.Start(s.t)
}

// report returns what the bridge says about an outbox, or "".
func (s *system) report(name string) string {
	_, page := s.bridge.Get(s.t, "/status") // it reads the records first
	var status struct {
		Bridge struct{ Degraded []health.Problem }
	}
	if err := json.Unmarshal([]byte(page), &status); err != nil {
		s.t.Fatal(err)
	}
	for _, p := range status.Bridge.Degraded {
		if p.What == "stale public."+name {
			return p.Why
		}
	}
	return ""
}

func (s *system) awaitReport(name string) (why string) {
	s.t.Helper()
	testkit.Eventually(s.t, timeout, func() bool { why = s.report(name); return why != "" }, "a row of %s is reported", name)
	return why
}

func TestARowThatItsTransactionUpdatesIsReported(t *testing.T) {
	t.Parallel()
	set := func(values string) []string { return []string{insert + "UPDATE @ SET " + values} }
	outboxes := []outbox{
		{name: "payload", write: []string{insert + update}, changed: "payload"},
		{name: "kind", write: set("event_type = 'Paid'"), changed: "event type"},
		{name: "aggregate", write: set("aggregate_id = '2', aggregate_version = 2"), changed: "aggregate, version"},
		{name: "headers", write: set(`headers = '{"A": "b"}'`), changed: "headers or subject"},
		{name: "subject", keys: `subject: "outbox.{column:tenant}.{aggregate_id}"`, write: set("tenant = 'b'"), changed: "headers or subject"},
		{name: "dated", write: set("created_at = '2020-01-01'"), changed: "created_at"},
		{name: "withdrawn", keys: "only: {tenant: [a]}", write: set("tenant = 'b'"), changed: "match with outboxes[].only"},
		{name: "admitted", keys: "only: {tenant: [b]}", write: set("tenant = 'b'"), changed: "match with outboxes[].only"},
		{name: "toasted", write: set("payload = " + large), changed: "payload"},
		{name: "update_in_savepoint", write: []string{"BEGIN;" + insert + "SAVEPOINT s;" + update + "RELEASE s; COMMIT"}, changed: "payload"},
		{name: "insert_in_savepoint", write: []string{"BEGIN; SAVEPOINT s;" + insert + "RELEASE s;" + update + "COMMIT"}, changed: "payload"},
		{
			name: "two_savepoints", changed: "payload",
			write: []string{"BEGIN; SAVEPOINT s;" + insert + "RELEASE s; SAVEPOINT s;" + update + "RELEASE s; COMMIT"},
		},
		{
			name: "partitioned", write: []string{insert + update}, changed: "payload",
			setup: `ALTER TABLE @ RENAME TO model; CREATE TABLE @ (LIKE model INCLUDING DEFAULTS, PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
				CREATE TABLE part PARTITION OF @ DEFAULT`,
		},
		{
			name: "large_without_key", write: []string{insert + update}, changed: "payload",
			setup: `ALTER TABLE @ DROP CONSTRAINT @_pkey, SET (fillfactor = 10), ADD filler text; CREATE INDEX ON @ (seq);
				INSERT INTO @ (id, tenant, filler) SELECT -n, 'old', repeat('x', 900) FROM generate_series(1, 2100) n`,
			keys: "only: {tenant: [a]}",
		},
	}
	s := start(t, "5s", outboxes...)
	s.writeBacklog(outboxes)
	for _, o := range outboxes {
		want := fmt.Sprintf(`row "1" of public.%s was updated by the transaction that inserted it (changed: %s)`, o.name, o.changed)
		if why := s.awaitReport(o.name); !strings.Contains(why, want) {
			t.Errorf("got %s\nwant %s", why, want)
		}
	}
}

func TestOtherUpdatesAreNotReported(t *testing.T) {
	t.Parallel()
	outboxes := []outbox{
		{name: "marked", write: []string{insert + "UPDATE @ SET published_at = now(), seq = DEFAULT"}},
		{name: "unchanged", write: []string{"INSERT INTO @ (id, payload) VALUES (1, " + large + "); UPDATE @ SET payload = payload::text::jsonb"}},
		{name: "undone", write: []string{"BEGIN;" + insert + "SAVEPOINT s;" + update + "ROLLBACK TO s; COMMIT"}},
		{name: "scrubbed", write: []string{insert, update}},
		{name: "scrubbed_second", write: []string{insert, otherWrite + update}},
		{name: "scrubbed_after_savepoint", write: []string{"BEGIN; SAVEPOINT s;" + insert + "COMMIT", "BEGIN;" + otherWrite + "SAVEPOINT s;" + update + "COMMIT"}},
		{name: "scrubbed_after_ddl", write: []string{"CREATE TEMP TABLE scratch () ON COMMIT DROP;" + insert, update}},
		{name: "deleted", write: []string{insert + update + "DELETE FROM @"}},
		{name: "parked", write: []string{"INSERT INTO @ (id, aggregate_id) VALUES (1, NULL); UPDATE @ SET aggregate_id = 'late'"}},
		{name: "foreign_row", keys: "only: {tenant: [b]}", write: []string{"INSERT INTO @ (id, tenant) VALUES (1, 'a');" + update}},
		{name: "still_selected", keys: "only: {tenant: [a, b]}", write: []string{insert + "UPDATE @ SET tenant = 'b'"}},
		{
			name: "unread_member", keys: "columns: {payload: {column: payload, path: body}}",
			write: []string{`INSERT INTO @ (id, payload) VALUES (1, '{"body": 1}'); UPDATE @ SET payload = payload || '{"tries": 1}'`},
		},
		{name: "shared_id", setup: "ALTER TABLE @ DROP CONSTRAINT @_pkey", write: []string{insert + "INSERT INTO @ (id, payload) VALUES (1, '[1]')"}},
		{name: "generated", setup: "ALTER TABLE @ ADD traceparent text GENERATED ALWAYS AS (tenant) STORED", write: []string{otherWrite + insert}},
		{
			name: "renamed_value", setup: "CREATE TYPE kind AS ENUM ('Made', 'Paid'); ALTER TABLE @ DROP event_type, ADD event_type kind DEFAULT 'Made'",
			write: []string{otherWrite + insert, "ALTER TYPE kind RENAME VALUE 'Made' TO 'Created'"},
		},
		{name: "replaced_column", write: []string{otherWrite + insert, "ALTER TABLE @ DROP payload, ADD payload jsonb DEFAULT '[]'"}},
	}
	// The report of a later row shows that the first one was compared. The log names the first row that is found.
	for i := range outboxes {
		outboxes[i].write = append(outboxes[i].write, `INSERT INTO @ (id, payload) VALUES (2, '{"body": 2}'); UPDATE @ SET aggregate_id = '2', tenant = 'b' WHERE id = 2`)
	}
	s := start(t, "5s", outboxes...)
	s.writeBacklog(outboxes)
	for _, o := range outboxes {
		if why := s.awaitReport(o.name); !strings.HasPrefix(why, `row "2"`) {
			t.Error(why)
		}
	}
	if log := s.bridge.Log(); strings.Contains(log, `"id":"1","changed"`) || !strings.Contains(log, `"id":"2","changed"`) {
		t.Errorf("want only the rows with the id 2 in\n%s", log)
	}
}

func TestASavepointIsFoundAmongOtherTransactions(t *testing.T) {
	t.Parallel()
	s := start(t, "1s", outbox{name: "events"})
	app := testkit.Connect(t, s.URL)
	exec := func(sql string) {
		if _, err := app.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	id := 0
	testkit.Eventually(t, timeout, func() bool {
		id++
		exec(fmt.Sprintf("BEGIN; INSERT INTO events (id) VALUES (%d)", id))
		testkit.Exec(t, s.URL, otherWrite) // it takes the id after the transaction's
		exec(fmt.Sprintf("SAVEPOINT s; UPDATE events SET payload = '[1]' WHERE id = %d; COMMIT", id))
		return s.report("events") != ""
	}, "a row is reported")
}

func TestTheReportOutlastsARestartAndEndsAfterTheCure(t *testing.T) {
	t.Parallel()
	events := outbox{name: "events"}
	s := start(t, "1s", events, outbox{name: "unreadable"})
	env.Stop(t, s.bridge) // a running one may be between its check of the privilege and its read
	s.AwaitSessionsEnded(t)
	testkit.Exec(t, s.URL, "REVOKE SELECT ON unreadable FROM "+s.Role.Name) // the role's oracle fails if the bridge tries to read it
	testkit.Exec(t, s.URL, outbox{name: "unreadable"}.sql(insert+update)+events.sql(insert+update))
	s.bridge = s.Start(t)
	s.awaitReport("events")
	s.AwaitConfirmed(t, timeout)
	s.bridge.Kill(t)
	s.AwaitSessionsEnded(t)
	s.bridge = s.Start(t)
	s.awaitReport("events")
	s.bridge.WaitReady(t, timeout)

	code, output := s.Program.Run(t, timeout, testkit.Call{Args: []string{"status", "--bridge", strings.TrimPrefix(s.bridge.URL(""), "http://")}, Config: s.Config})
	output = strings.Join(strings.Fields(output), " ")
	for _, want := range []string{"CRITICAL", `"1" of public.events`, "write each row once", "switch to polling"} {
		if code != 3 || !strings.Contains(output, want) {
			t.Errorf("status exits with %d, and should say %s:\n%s", code, want, output)
		}
	}

	var record struct {
		Stale struct {
			FoundAt time.Time `json:"found_at"`
		}
	}
	if err := json.Unmarshal([]byte(s.Record(t, publish.ParkedBucket, parking.VerifiedKey(env.Source, "public.events"))), &record); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, timeout, func() bool {
		testkit.Exec(t, s.URL, "INSERT INTO events (id) SELECT max(id) + 1 FROM events")
		return s.report("events") == ""
	}, "unchanged rows end the report")
	if lasted := testkit.Value[time.Time](t, s.URL, "SELECT now()").Sub(record.Stale.FoundAt); lasted < 10*time.Second {
		t.Errorf("the report has ended after %v, want ten intervals", lasted)
	}
}
