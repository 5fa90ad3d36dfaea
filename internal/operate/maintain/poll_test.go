package maintain_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const pollingConfig = "source: {name: app, kind: poll}\nstreams: [{name: OUTBOX, max_age: 0}]\nretention: {keep: 1h, batch: 10}\n"

// newOutbox returns the URL of a database with an outbox.
func newOutbox(t *testing.T, o migrations.Options) string {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	if _, err := migrations.Up(t.Context(), url, o); err != nil {
		t.Fatal(err)
	}
	return url
}

func TestOnlyRowsMarkedAsPublishedAreDeletedWhenPolling(t *testing.T) {
	url := newOutbox(t, migrations.Options{Partition: migrations.Daily})
	testkit.Exec(t, url, `CREATE TABLE outbox_old PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO ('2020-01-02');
		CREATE TABLE outbox_older PARTITION OF outbox FOR VALUES FROM ('2019-01-01') TO ('2019-01-02');
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, published_at)
			SELECT 'a', g, 'made', now() - '3 days'::interval, CASE WHEN g % 2 = 0 THEN now() END FROM generate_series(1, 100) g;
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, published_at) VALUES ('a', '1', 'made', '2020-01-01 12:00', NULL), ('a', '1', 'made', '2019-01-01 12:00', now())`)
	m := newMaintainer(t, pollingConfig, url)
	for _, dry := range []bool{true, false} {
		m.DryRun = dry
		r := run(t, m)
		if r.Deleted != 50 || strings.Join(r.Dropped, " ") != "public.outbox_older" {
			t.Errorf("dry run %t: deleted %d rows of 50, and dropped %v", dry, r.Deleted, r.Dropped)
		}
		if len(r.KeptRows) != 1 || r.KeptRows[0].Rows != 51 {
			t.Errorf("dry run %t: kept %+v, want 51 rows", dry, r.KeptRows)
		}
	}
	if n := testkit.Value[int](t, url, "SELECT count(*)::int FROM outbox WHERE published_at IS NULL"); n != 51 {
		t.Errorf("%d unpublished rows are left of 51", n)
	}
}

func TestReasonForDeletingNothingIsReported(t *testing.T) {
	url := newOutbox(t, migrations.Options{})
	const row = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, published_at) VALUES ('a', '1', 'made', now() - '3 days'::interval, now())"
	testkit.Exec(t, url, row)
	for text, reason := range map[string]string{
		strings.Replace(pollingConfig, "keep: 1h", "keep: 0", 1):              "retention.keep is 0",
		pollingConfig + "outboxes: [{table: public.outbox, rows: deleted}]\n": "the application deletes its rows",
		pollingConfig + "poll: {published: delete}\n":                         "the bridge deletes published rows itself",
	} {
		if r := run(t, newMaintainer(t, text, url)); r.Deleted != 0 || !strings.Contains(r.Kept, reason) {
			t.Errorf("deleted %d rows: %q", r.Deleted, r.Kept)
		}
	}
}

func TestOnlyALargeTableNeedsAnIndex(t *testing.T) {
	url := newOutbox(t, migrations.Options{})
	testkit.Exec(t, url, "ALTER TABLE outbox DROP CONSTRAINT outbox_seq_key, ADD filler text, ALTER filler SET STORAGE PLAIN; CREATE TABLE second (LIKE outbox INCLUDING ALL)")
	const rows = ` (aggregate_type, aggregate_id, event_type, created_at, published_at, filler)
		SELECT 'a', '1', 'made', now() - CASE WHEN g <= 25 THEN g * interval '1 day' ELSE '0' END, now(), repeat('x', 7000) FROM generate_series(1, $1) g`
	testkit.Exec(t, url, "INSERT INTO outbox"+rows, 50)
	if r := run(t, newMaintainer(t, pollingConfig, url)); r.Deleted != 25 {
		t.Errorf("deleted %d rows of 25 from a small table", r.Deleted)
	}

	testkit.Exec(t, url, "INSERT INTO outbox"+rows, 2100)
	testkit.Exec(t, url, "INSERT INTO second"+rows, 2100)
	m := newMaintainer(t, pollingConfig+"outboxes: [{table: public.outbox}, {table: public.second}]\n", url)
	_, err := m.Run(t.Context())
	if exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), "CREATE INDEX") {
		t.Fatalf("without an index: %v", err)
	}
	for sql := range strings.SplitSeq(exitcode.Hint(err), "; ") { // as psql does
		testkit.Exec(t, url, sql)
	}
	if r, err := m.Run(t.Context()); err != nil || r[0].Deleted+r[1].Deleted != 50 {
		t.Errorf("the old rows are not deleted with the proposed indexes: %v", err)
	}
}

func TestAdviceForPartitionsWithoutPrivilegesWorks(t *testing.T) {
	url := newOutbox(t, migrations.Options{})
	testkit.Exec(t, url, `CREATE TABLE hashed (LIKE outbox INCLUDING DEFAULTS INCLUDING IDENTITY) PARTITION BY HASH (id); CREATE INDEX ON hashed (seq);
		CREATE TABLE even PARTITION OF hashed FOR VALUES WITH (MODULUS 2, REMAINDER 0);
		CREATE TABLE "Odd" PARTITION OF hashed FOR VALUES WITH (MODULUS 2, REMAINDER 1);
		INSERT INTO hashed (aggregate_type, aggregate_id, event_type, created_at, published_at) SELECT 'a', g, 'made', '2020-01-01', now() FROM generate_series(1, 20) g;
		CREATE ROLE hashed_maintain LOGIN; GRANT SELECT, DELETE ON hashed TO hashed_maintain`)
	defer testkit.Exec(t, url, "DROP OWNED BY hashed_maintain; DROP ROLE hashed_maintain")

	m := newMaintainer(t, pollingConfig+"outboxes: [{table: public.hashed}]\n", url+"&user=hashed_maintain")
	_, err := m.Run(t.Context())
	if exitcode.Code(err) != exitcode.Postgres {
		t.Fatalf("without privileges: %v", err)
	}
	testkit.Exec(t, url, exitcode.Hint(err))
	if r := run(t, m); r.Deleted != 20 {
		t.Errorf("deleted %d rows of 20", r.Deleted)
	}
}

func TestRowsOfOthersAndFailedRowsStay(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE "Out" ("Id" text, "Queue" text, "State" text, "At" timestamp, "Millis" bigint DEFAULT 1, body text) PARTITION BY RANGE ("At");
		CREATE INDEX ON "Out" ("Id");
		CREATE TABLE ours PARTITION OF "Out" FOR VALUES FROM ('2020-01-01') TO ('2020-01-02');
		CREATE TABLE shared PARTITION OF "Out" FOR VALUES FROM ('2020-01-02') TO ('2020-01-03');
		CREATE TABLE failed PARTITION OF "Out" FOR VALUES FROM ('2020-01-03') TO ('2020-01-04');
		INSERT INTO "Out" VALUES ('a', '%s', 'SENT', '2020-01-01'), ('b', '%s', 'SENT', '2020-01-02'), ('c', NULL, 'SENT', '2020-01-02'), ('d', '%s', 'FAILED', '2020-01-03');
		INSERT INTO "Out" VALUES ('e', '%s', 'SENT', '2020-01-03', 1000 * extract(epoch FROM now()))`)
	for _, step := range [][2]string{{"At", "bcde"}, {"Millis", "cde"}} { // by partitions, then by rows
		run(t, newMaintainer(t, pollingConfig+`outboxes: [{table: public.Out, order_by: Id, only: {Queue: "%s"},
  published: {column: State, pending: NEW, done: SENT}, columns: {id: Id, payload: body, created_at: `+step[0]+"}}]\n", url))
		if left := testkit.Value[string](t, url, `SELECT string_agg("Id", '' ORDER BY "Id") FROM "Out"`); left != step[1] {
			t.Errorf("by %s: rows %s are left, want %s", step[0], left, step[1])
		}
	}
}

// More rows than a page holds come first, and are not due, or have not been for long.
func TestRetentionCountsFromTheDueTime(t *testing.T) {
	url := newOutbox(t, migrations.Options{Partition: migrations.Daily})
	testkit.Exec(t, url, `ALTER TABLE outbox ADD due timestamptz; CREATE INDEX ON outbox (due);
		CREATE TABLE outbox_old PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO ('2020-01-02');
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, due, published_at)
			SELECT 'a', g, 'made', now() - '3 days'::interval, CASE WHEN g <= 20 THEN 'infinity' WHEN g <= 40 THEN now() WHEN g <= 45 THEN '2021-01-01' END,
				CASE WHEN g > 20 THEN now() END FROM generate_series(1, 50) g;
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, due, published_at) VALUES ('a', '1', 'made', '2020-01-01 12:00', now(), now())`)
	if r := run(t, newMaintainer(t, pollingConfig+"outboxes: [{table: public.outbox, due: due}]\n", url)); r.Deleted != 10 || len(r.Dropped) > 0 {
		t.Errorf("deleted %d rows of 10, and dropped %v", r.Deleted, r.Dropped)
	}
}

func TestNoYoungRowGoesWithAnOldOne(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE parent (id serial, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
			created_at timestamptz NOT NULL, published_at timestamptz DEFAULT now(), day timestamptz DEFAULT '2020-06-01');
		CREATE TABLE child () INHERITS (parent);
		CREATE TABLE by_day (LIKE parent INCLUDING DEFAULTS) PARTITION BY RANGE (day);
		CREATE TABLE days PARTITION OF by_day FOR VALUES FROM ('2020-01-01') TO ('2021-01-01');
		CREATE TABLE nested (LIKE parent INCLUDING DEFAULTS) PARTITION BY RANGE (created_at);
		CREATE TABLE rest PARTITION OF nested DEFAULT PARTITION BY RANGE (day);
		CREATE TABLE leaf PARTITION OF rest FOR VALUES FROM ('2020-01-01') TO ('2021-01-01');
		INSERT INTO parent (created_at) SELECT '2020-06-01' FROM generate_series(1, 25); -- more than a page holds
		INSERT INTO child (created_at) VALUES (now());
		INSERT INTO by_day TABLE parent; INSERT INTO nested TABLE parent`)

	const outboxes = "outboxes: [{table: public.absent}, {table: public.parent}, {table: public.by_day}, {table: public.nested}]\n"
	if _, err := newMaintainer(t, pollingConfig+outboxes, url).Run(t.Context()); exitcode.Code(err) != exitcode.Usage {
		t.Errorf("with a missing table: %v", err)
	}
	for _, table := range []string{"parent", "by_day", "nested"} {
		if left := testkit.Column[int](t, url, "SELECT id FROM "+table); len(left) != 1 || left[0] != 26 {
			t.Errorf("%s has the rows %v, want the young one", table, left)
		}
	}
}
