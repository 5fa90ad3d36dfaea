package grants_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const (
	polls    = "source: {kind: poll}\n"
	withSlot = ""

	oneOutbox = "outboxes: [{table: public.outbox}]"
	anEvent   = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', '%s');"
	inOrder   = "SELECT string_agg(event_type, ' ' ORDER BY seq) FROM "
	leftOver  = "SELECT (SELECT count(*) FROM pg_trigger WHERE tgname LIKE 'tidegate%') + (SELECT count(*) FROM pg_proc WHERE proname LIKE 'tidegate%')"
)

// migrated is a database with the tables of migrate. Their owner is no superuser.
type migrated struct {
	t          *testing.T
	url, owner string
	name       string // of the database; it begins the names of roles
}

func newMigrated(t *testing.T, o migrations.Options) *migrated {
	t.Helper()
	pg := testkit.SharedPostgres(t)
	m := &migrated{t: t}
	if o.RequirePostGIS {
		m.url = pg.Database(t)
	} else {
		m.url = pg.PlainDatabase(t)
	}
	m.owner, m.name = pg.Owner(t, m.url), testkit.Value[string](t, m.url, "SELECT current_database()")
	if _, err := migrations.Up(t.Context(), m.owner, o); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *migrated) runScript(config string) {
	m.t.Helper()
	testkit.Exec(m.t, m.url, script(m.t, load(m.t, "postgres: {url: '"+m.url+"'}\n"+config), grants.SQLOptions{Role: m.name + "_bridge"}))
}

func (m *migrated) exec(conn *pgx.Conn, sql string) {
	m.t.Helper()
	if _, err := conn.Exec(m.t.Context(), sql); err != nil {
		m.t.Fatalf("%s: %v", sql, err)
	}
}

// overtake lets the transaction that inserts first commit last, and returns the table's events by seq. Both begin with begin.
func (m *migrated) overtake(table, begin, insert string) string {
	m.t.Helper()
	early, late := testkit.Connect(m.t, m.url), testkit.Connect(m.t, m.url)
	m.exec(early, begin+fmt.Sprintf(insert, "c")+fmt.Sprintf(insert, "d"))
	m.exec(late, begin+fmt.Sprintf(insert, "a")+fmt.Sprintf(insert, "b"))
	m.exec(late, "COMMIT")
	m.exec(early, "COMMIT")
	return testkit.Value[string](m.t, m.url, inOrder+table)
}

func TestPolledOutboxesDrawSeqAtTheCommit(t *testing.T) {
	for _, partition := range []string{"", migrations.Daily} {
		t.Run("partition="+partition, func(t *testing.T) {
			m := newMigrated(t, migrations.Options{RequirePostGIS: true, Partition: partition})
			writer := m.name + "_writer"
			testkit.Exec(t, m.owner, `CREATE SCHEMA "a $$ tenant"; CREATE TABLE "a $$ tenant"."it's  100%" (LIKE outbox INCLUDING ALL)`)
			const copied = `"a $$ tenant"."it's  100%"`
			testkit.Exec(t, m.url, fmt.Sprintf(`CREATE ROLE %[1]s; GRANT USAGE ON SCHEMA "a $$ tenant" TO %[1]s; GRANT INSERT ON outbox, feature_outbox, %[2]s TO %[1]s`, writer, copied))
			for range 2 {
				m.runScript(polls + `outboxes: [{table: public.outbox}, {table: "a $$ tenant.it's  100%", subject: t.x}, {table: public.feature_outbox, kind: feature, feature: {table: public.features}}]`)
			}
			if partition != "" {
				testkit.Exec(t, m.owner, `CREATE TABLE later (LIKE outbox INCLUDING ALL EXCLUDING INDEXES EXCLUDING IDENTITY);
					ALTER TABLE outbox ATTACH PARTITION later FOR VALUES FROM ('2100-01-01') TO ('2100-01-02')`)
			}

			for _, c := range []struct{ table, insert string }{
				{"outbox", anEvent},
				{"outbox", "SELECT tidegate.emit('order', '1', '%s', '1');"},
				{"outbox", "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) VALUES ('order', '1', '%s', '2100-01-01 12:00');"},
				{"outbox", "SAVEPOINT s;" + fmt.Sprintf(anEvent, "undone") + "ROLLBACK TO s;" + anEvent},
				{"feature_outbox", "INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (1, 1, '%s');"},
				{copied, strings.Replace(anEvent, "outbox", strings.ReplaceAll(copied, "%", "%%"), 1)},
			} {
				testkit.Exec(t, m.url, "TRUNCATE "+c.table+"; ANALYZE "+c.table)
				if got := m.overtake(c.table, "BEGIN ISOLATION LEVEL SERIALIZABLE; SET ROLE "+writer+";", c.insert); got != "a b c d" {
					t.Errorf("%s: the order is %s", c.insert, got)
				}
			}
		})
	}
}

func TestRowThatItsTransactionUpdatesKeepsItsPlace(t *testing.T) {
	m := newMigrated(t, migrations.Options{})
	m.runScript(polls + oneOutbox)
	for _, level := range []string{"READ COMMITTED", "REPEATABLE READ"} {
		testkit.Exec(t, m.url, "TRUNCATE outbox")
		if got := m.overtake("outbox", "BEGIN ISOLATION LEVEL "+level+";", anEvent+"UPDATE outbox SET payload = '1' WHERE event_type = 'd';"); got != "a b c d" {
			t.Errorf("%s: the order is %s", level, got)
		}
	}
}

func TestRowsAfterSkippedOnesKeepCommitOrder(t *testing.T) {
	m := newMigrated(t, migrations.Options{})
	m.runScript(polls + oneOutbox)
	testkit.Exec(t, m.url, fmt.Sprintf(anEvent, "known"))
	const skipped = `INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type)
		SELECT id, 'order', '1', 'skipped' FROM outbox, generate_series(1, 20) WHERE event_type = 'known' ON CONFLICT DO NOTHING;`
	if got := m.overtake("outbox", "BEGIN;"+skipped, anEvent); got != "known a b c d" {
		t.Errorf("the order is %s", got)
	}
}

func TestOnlyOvertakenRowsAreUpdated(t *testing.T) {
	m := newMigrated(t, migrations.Options{})
	m.runScript(polls + oneOutbox)
	const insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', n, 'e' FROM generate_series(%d, %d) n"
	for rows, want := range map[int]string{1: "1 2", 3: "1 3 2 2", 9: "1 3 4 5 6 7 8 9 2 2"} {
		testkit.Exec(t, m.url, "TRUNCATE outbox")
		early := testkit.Connect(t, m.url)
		m.exec(early, "BEGIN;"+fmt.Sprintf(insert, 1, rows))
		testkit.Exec(t, m.url, fmt.Sprintf(insert, 2, 2))
		m.exec(early, "COMMIT")
		if got := testkit.Value[string](t, m.url, "SELECT string_agg(aggregate_id, ' ' ORDER BY seq) FROM outbox"); got != want {
			t.Errorf("the aggregates are in the order %s, want %s", got, want)
		}
	}
}

func TestBulkWriterKeepsItsOrderAndOneTransactionID(t *testing.T) {
	m := newMigrated(t, migrations.Options{})
	m.runScript(polls + oneOutbox)
	testkit.Exec(t, m.url, "ANALYZE outbox") // the planner believes that it is empty
	testkit.Exec(t, m.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, aggregate_version) SELECT 'order', '1', 'e', n FROM generate_series(1, 100000) n")
	const query = "SELECT count(*) FILTER (WHERE seq = aggregate_version) || ' ' || count(DISTINCT xmin::text) FROM outbox"
	if got := testkit.Value[string](t, m.url, query); got != "100000 1" {
		t.Errorf("rows in their place, and transactions: %s", got)
	}
}

func TestNoMigrationOfTheOutboxMakesACommitFail(t *testing.T) {
	const refuse = "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'append only'; END $$;"
	const publish = "CREATE PUBLICATION other FOR TABLE outbox;"
	const nested = `CREATE FUNCTION inner_key(t text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT lower(t)';
		CREATE FUNCTION outer_key(t text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN inner_key(t); END';`
	for name, c := range map[string]struct{ migration, table, want string }{
		"plain check":           {"ALTER TABLE outbox ADD CHECK (length(event_type) < 9 AND aggregate_type IN ('order', 'cart'))", "outbox", "a b c d"},
		"plain index":           {"CREATE INDEX ON outbox (lower(aggregate_id), (payload ->> 'id')) WHERE event_type <> ''", "outbox", "a b c d"},
		"check with a function": {nested + "ALTER TABLE outbox ADD CHECK (outer_key(event_type) <> '')", "outbox", "c d a b"},
		"check of the schema":   {"ALTER TABLE outbox ADD CHECK (current_schema() = 'public')", "outbox", "c d a b"},
		"check of the role":     {"ALTER TABLE outbox ADD CHECK (current_user = session_user)", "outbox", "c d a b"},
		"index with a function": {nested + "CREATE INDEX ON outbox (outer_key(aggregate_id))", "outbox", "c d a b"},
		"renamed":               {"ALTER TABLE outbox RENAME TO events", "events", "a b c d"},
		"trigger on the mark":   {refuse + "CREATE TRIGGER r BEFORE UPDATE OF published_at ON outbox FOR EACH ROW EXECUTE FUNCTION refuse()", "outbox", "a b c d"},
		"key to the id":         {"CREATE TABLE refers (id uuid REFERENCES outbox)", "outbox", "a b c d"},
		"updates published":     {publish, "outbox", "a b c d"},
		"append only":           {refuse + "CREATE TRIGGER r BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION refuse()", "outbox", "c d a b"},
		"key to seq":            {"CREATE TABLE refers (seq bigint REFERENCES outbox (seq))", "outbox", "c d a b"},
		"no replica identity":   {publish + "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey", "outbox", "c d a b"},
		"column renamed":        {"ALTER TABLE outbox RENAME created_at TO at", "outbox", "c d a b"},
		"owner may not":         {"DO $$ BEGIN EXECUTE (SELECT 'REVOKE UPDATE ON outbox FROM ' || relowner::regrole FROM pg_class WHERE relname = 'outbox'); END $$", "outbox", "c d a b"},
		"another owner":         {"ALTER TABLE outbox OWNER TO current_user", "outbox", "c d a b"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMigrated(t, migrations.Options{})
			m.runScript(polls + oneOutbox)
			testkit.Exec(t, m.url, c.migration)
			if got := m.overtake(c.table, "BEGIN;", strings.Replace(anEvent, "outbox", c.table, 1)); got != c.want {
				t.Errorf("the order is %s, want %s", got, c.want)
			}
		})
	}
}

func TestWriterThatTurnsReadOnlyCommits(t *testing.T) {
	m := newMigrated(t, migrations.Options{})
	m.runScript(polls + oneOutbox)
	m.exec(testkit.Connect(t, m.url), "BEGIN;"+fmt.Sprintf(anEvent, "a")+"SET TRANSACTION READ ONLY; COMMIT")
	if got := testkit.Value[string](t, m.url, inOrder+"outbox"); got != "a" {
		t.Errorf("the events are %s", got)
	}
}

// All triggers run before the first commit, as they can when the commits overlap.
func TestSerializableWritersThatUpdateTheirRowsCommit(t *testing.T) {
	m := newMigrated(t, migrations.Options{})
	testkit.Exec(t, m.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', '1', 'old' FROM generate_series(1, 5000); ANALYZE outbox")
	m.runScript(polls + oneOutbox)
	var writers []*pgx.Conn
	for _, digit := range []string{"1", "5", "9", "d"} { // far apart in the index of the ids
		id := strings.Repeat(digit, 32)
		writer := testkit.Connect(t, m.url)
		m.exec(writer, `BEGIN ISOLATION LEVEL SERIALIZABLE;
			INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES ('`+id+`', 'order', '1', 'new');
			UPDATE outbox SET payload = '1' WHERE id = '`+id+`'; SET CONSTRAINTS ALL IMMEDIATE`)
		writers = append(writers, writer)
	}
	for _, writer := range slices.Backward(writers) {
		m.exec(writer, "COMMIT")
	}
}

func TestRestoredRowsKeepTheirSeq(t *testing.T) {
	m := newMigrated(t, migrations.Options{})
	m.runScript(polls + oneOutbox)
	restore := testkit.Connect(t, m.url).PgConn()
	const copyIn = "COPY outbox (seq, aggregate_type, aggregate_id, event_type) FROM STDIN"
	if _, err := restore.CopyFrom(t.Context(), strings.NewReader("2\torder\t1\tb\n1\torder\t1\ta\n"), copyIn); err != nil {
		t.Fatal(err)
	}
	if got := testkit.Value[string](t, m.url, inOrder+"outbox"); got != "a b" {
		t.Errorf("the order is %s", got)
	}
}

func TestOnlyPollingBySeqCostsTheWriters(t *testing.T) {
	m := newMigrated(t, migrations.Options{Partition: migrations.Daily})
	testkit.Exec(t, m.owner, `CREATE TABLE theirs (id uuid PRIMARY KEY, seq bigint GENERATED ALWAYS AS IDENTITY, aggregate_type text, aggregate_id text,
		event_type text, payload jsonb, created_at timestamptz, published_at timestamptz)`)
	for _, config := range []string{
		withSlot + oneOutbox,
		polls + "outboxes: [{table: public.outbox, order_by: [aggregate_version, created_at]}]",
		polls + "outboxes: [{table: public.outbox, columns: {id: seq}}]",
	} {
		m.runScript(polls + "outboxes: [{table: public.outbox}, {table: public.theirs, subject: t.x}]")
		if testkit.Value[int](t, m.url, leftOver) == 0 {
			t.Fatal("polling has created no trigger")
		}
		m.runScript(config)
		if n := testkit.Value[int](t, m.url, leftOver); n != 0 {
			t.Errorf("%s: %d triggers and functions are left", config, n)
		}
	}
}
