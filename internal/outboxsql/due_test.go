package outboxsql_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const delayed = `CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text DEFAULT 'order', aggregate_id text, event_type text, payload text,
	created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz, due %s) WITH (autovacuum_enabled = off);`

func delayedSpec(due string) outboxsql.Spec {
	return outboxsql.Spec{Table: &event.Table{Name: "public.outbox", Kind: event.KindEvent}, Due: due, Marks: true}
}

func openDelayed(t *testing.T, conn *pgx.Conn, s outboxsql.Spec) *outboxsql.Table {
	t.Helper()
	opened, err := outboxsql.Open(t.Context(), conn, s)
	if err != nil {
		t.Fatal(err)
	}
	return opened
}

func TestDueColumnMustBeATime(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, fmt.Sprintf(delayed, "bigint"))
	conn := testkit.Connect(t, url)
	for column, want := range map[string]string{"due": "set as due, but no time", "absent": "set as due, but not in the table"} {
		if _, err := outboxsql.Open(t.Context(), conn, delayedSpec(column)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("due: %s gives %v, want %q", column, err, want)
		}
	}
}

func TestMappingNamesDueOnlyIfItIsSet(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, fmt.Sprintf(delayed, "date"))
	conn := testkit.Connect(t, url)
	const common = `{"aggregate_id":"aggregate_id","aggregate_type":"aggregate_type","created_at":"created_at",%s,"published":"published_at"}`
	for due, own := range map[string]string{"": `"id":"id","order_by":"id"`, "due": `"due":"due","id":"id","order_by":["due","id"]`} {
		if got, want := openDelayed(t, conn, delayedSpec(due)).Polling(true).Mapping(), fmt.Sprintf(common, own); got != want {
			t.Errorf("the mapping is %s, want %s", got, want)
		}
	}
}

// The zones are 26 hours apart, so the session's date is never the server's.
func TestDueTimeWithoutZoneIsInTheServersZone(t *testing.T) {
	for typ, step := range map[string]string{"timestamptz": "1 min", "timestamp": "1 min", "date": "1 day"} {
		url := testkit.SharedPostgres(t).PlainDatabase(t)
		testkit.Exec(t, url, fmt.Sprintf(delayed, typ)+`DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = ''Etc/GMT+12''', current_database()); END $$`)
		testkit.Exec(t, url, `SET LOCAL timezone = 'Etc/GMT+12';
			INSERT INTO outbox (due) VALUES (now()), (now() + '`+step+`'), (NULL), ('infinity'), ('-infinity')`)
		conn := testkit.Connect(t, url)
		if _, err := conn.Exec(t.Context(), "SET timezone = 'Etc/GMT-14'"); err != nil {
			t.Fatal(err)
		}
		opened := openDelayed(t, conn, delayedSpec("due"))
		var (
			ids          string
			due, waiting int
			age          float64
		)
		sql := opened.Polling(false)
		for _, err := range []error{
			conn.QueryRow(t.Context(), "SELECT string_agg(id::text, '' ORDER BY id)"+opened.From()+" WHERE "+opened.Times().IsDue()).Scan(&ids),
			conn.QueryRow(t.Context(), sql.Count(), 100).Scan(&due, &age),
			conn.QueryRow(t.Context(), sql.CountNotDue(), 100).Scan(&waiting),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if ids != "135" || due != 3 || waiting != 2 || age < 0 || age > 60 {
			t.Errorf("%s: rows %s are due, %d are counted, for %f s, and %d wait", typ, ids, due, age, waiting)
		}
	}
}

func TestConfiguredZoneAppliesToAllTimesButNotToTheMapping(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, fmt.Sprintf(delayed, "timestamp")+"ALTER TABLE outbox ALTER created_at TYPE timestamp, ALTER published_at TYPE timestamp")
	conn, s := testkit.Connect(t, url), delayedSpec("due")
	mapping := openDelayed(t, conn, s).Polling(true).Mapping()
	for _, s.TimeZone = range []string{"America/New_York", "Asia/Tokyo"} {
		now, opened := "(now() AT TIME ZONE '"+s.TimeZone+"')", openDelayed(t, conn, s)
		testkit.Exec(t, url, "TRUNCATE outbox; INSERT INTO outbox (id, created_at, due) VALUES (1, "+now+", "+now+"), (2, "+now+", "+now+" + '1 min')")
		testkit.Exec(t, url, opened.Finish()+" WHERE "+opened.Times().IsDue())
		recent := outboxsql.And(opened.Times().Created(">", time.Now().Add(-time.Minute)), opened.Times().Ready("<", time.Now().Add(2*time.Minute)))
		got := testkit.Value[string](t, url, "SELECT string_agg(concat(id, "+now+" - published_at BETWEEN '0' AND '1 min', "+recent+"), ' ' ORDER BY id)"+opened.From())
		if got != "1tt 2t" || opened.Polling(true).Mapping() != mapping {
			t.Errorf("%s: rows %s, mapping %s", s.TimeZone, got, opened.Polling(true).Mapping())
		}
	}
	s.TimeZone = "Europe/Nowhere"
	if _, err := outboxsql.Open(t.Context(), conn, s); err == nil || !strings.Contains(err.Error(), "does not know the time_zone") {
		t.Errorf("an unknown zone gives %v", err)
	}
}

// More rows wait than a Takeover can list, between two that another relay has published.
func TestTakeoverLeavesOutRowsThatAreNotDue(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, fmt.Sprintf(delayed, "timestamptz")+`INSERT INTO outbox (due, published_at)
		SELECT now() + CASE WHEN n IN (1, 1000) THEN interval '0' ELSE '1 day' END, CASE WHEN n IN (1, 1000) THEN now() END FROM generate_series(1, 1000) n`)
	conn := testkit.Connect(t, url)
	opened := openDelayed(t, conn, delayedSpec("due"))
	var k outboxsql.Takeover
	if err := outboxsql.Reading(t.Context(), conn, func(tx pgx.Tx) (err error) {
		k, err = outboxsql.ReadTakeover(t.Context(), tx, opened, outboxsql.Beginning{})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, "INSERT INTO outbox (created_at) VALUES ('2020-01-01'); UPDATE outbox SET published_at = now()")
	if ids := testkit.Value[string](t, url, "SELECT string_agg(id::text, ' ' ORDER BY id)"+opened.From()+" WHERE "+k.Condition(opened)); ids != "1 1000" {
		t.Errorf("rows %s count as done before", ids)
	}
}

// FUTURE_ROWS sets the larger number of rows.
func TestIdlePollReadsNoRowThatIsNotDue(t *testing.T) {
	many, err := strconv.Atoi(os.Getenv("FUTURE_ROWS"))
	if err != nil {
		many = 50_000
	}
	for _, c := range []struct {
		typ   string
		whole bool
	}{{"timestamptz", false}, {"timestamp NOT NULL", false}, {"timestamp", true}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			url, s := testkit.SharedPostgres(t).PlainDatabase(t), delayedSpec("due")
			if c.whole {
				s.Fields = map[string]event.Field{"aggregate_id": {Value: "all"}}
			}
			testkit.Exec(t, url, fmt.Sprintf(delayed, c.typ)+"DO $do$ "+s.IndexBlock()+" $do$")
			conn := testkit.Connect(t, url)
			opened := openDelayed(t, conn, s)
			access, err := outboxsql.ReadAccess(t.Context(), conn, opened, "due", "id")
			if err != nil || !access.Indexed {
				t.Fatalf("the index is not recognized: %v", err)
			}
			const insert = "INSERT INTO outbox (aggregate_id, due) SELECT n, now() + interval '1 day' + n * interval '1s' FROM generate_series(1, %d) n"
			testkit.Exec(t, url, fmt.Sprintf(insert, 1000)+"; ANALYZE outbox")
			few := idlePoll(t, conn, opened.Polling(true))
			for _, change := range []string{fmt.Sprintf(insert, many-1000), "ANALYZE outbox"} {
				testkit.Exec(t, url, change)
				got := idlePoll(t, conn, opened.Polling(true))
				t.Logf("beside 1000 rows: %+v; beside %d: %+v", few, many, got)
				// Each look into the index passes one page of each of its levels, and it has two more of them at most.
				if got.Rows > few.Rows || got.Pages > 3*few.Pages {
					t.Errorf("an idle poll reads %+v beside %d rows, and %+v beside 1000", got, many, few)
				}
			}
		})
	}
}

// reads is what statements have read of the outbox and its indexes.
type reads struct{ Rows, Pages int }

// idlePoll runs the statements of a poller that finds nothing, and counts the backlog.
func idlePoll(t *testing.T, conn *pgx.Conn, sql *outboxsql.Polling) reads {
	t.Helper()
	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	run := func(query string, args ...any) {
		if _, err := tx.Exec(t.Context(), query, append([]any{pgx.QueryExecModeExec}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	soFar := func() (r reads) {
		const query = `SELECT sum(pg_stat_get_xact_tuples_returned(oid))::int, sum(pg_stat_get_xact_blocks_fetched(oid))::int FROM pg_class WHERE relname LIKE 'outbox%'`
		if err := tx.QueryRow(t.Context(), query).Scan(&r.Rows, &r.Pages); err != nil {
			t.Fatal(err)
		}
		return r
	}
	before, none := soFar(), []int64{}
	if sql.Whole {
		run(sql.Read(false), none, none, []int32{0}, 1000)
	} else {
		run(sql.Search(false, outboxsql.Layout{}), none, none, "public.outbox")
	}
	run(sql.Count(), 100_001)
	after := soFar()
	return reads{after.Rows - before.Rows, after.Pages - before.Pages}
}
