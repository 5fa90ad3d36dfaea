package outboxsql_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// unlistedZones are values of TimeZone that pg_timezone_names does not have in that form.
var unlistedZones = []string{
	"cet", "Eet", ":CET", "utc", "europe/berlin", "UTC+3", "utc-5:30", "+03:00", "<+04>-04", "CET-1CEST,M3.5.0,M10.5.0/3", "aaa5bbb",
	"0", "+3", "-5", "5.75", "-3.5", "INTERVAL '02:30:00'", "interval '-8 hours'",
}

// The reference is a cast in a session that has the zone. A table named pg_settings stands in for a login with each default, which would be slow.
func TestEveryZoneConvertsAsASessionInItDoes(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	names := testkit.Column[string](t, url, "SELECT name FROM pg_timezone_names")
	if len(names) < 300 {
		t.Fatalf("the server has only %d zones", len(names))
	}
	conn := testkit.Connect(t, url)

	const moments = " FROM (VALUES (timestamptz '2027-01-15 12:00Z', timestamp '2027-01-15 12:00'), ('2027-07-15 12:00Z', '2027-07-15 12:00')) AS m (zoned, plain)"
	convert := func(toPlain, toZoned string) string {
		return "SELECT array_agg((zoned" + toPlain + ")::text || ' ' || extract(epoch FROM plain" + toZoned + "))::text" + moments
	}
	const withDefault = "WITH pg_settings (name, reset_val) AS (VALUES ('TimeZone', $1::text)) "
	configurable := regexp.MustCompile(`^[\w/+-]+/[\w+-]+$|^(?i:utc)$`)

	for _, zone := range append(names, unlistedZones...) {
		var want, byDefault, configured string
		var batch pgx.Batch
		into := func(to *string) func(pgx.Row) error { return func(row pgx.Row) error { return row.Scan(to) } }
		batch.Queue("SELECT set_config('TimeZone', $1, true)", zone)
		batch.Queue(convert("::timestamp", "::timestamptz")).QueryRow(into(&want))
		batch.Queue("SELECT set_config('TimeZone', 'UTC', true)")
		batch.Queue(withDefault+convert(outboxsql.AtZone(""), outboxsql.AtZone("")), zone).QueryRow(into(&byDefault))
		if configurable.MatchString(zone) {
			batch.Queue(convert(outboxsql.AtZone(zone), outboxsql.AtZone(zone))).QueryRow(into(&configured))
		}
		if err := conn.SendBatch(t.Context(), &batch).Close(); err != nil {
			t.Fatalf("%s: %v", zone, err)
		}
		if byDefault != want || (configurable.MatchString(zone) && configured != want) {
			t.Errorf("%s: a session has %s, the default gives %s, and time_zone %s", zone, want, byDefault, configured)
		}
	}
}

// connectInZone makes a zone the database's default, and returns a new session in it.
func connectInZone(t *testing.T, url, zone string) *pgx.Conn {
	t.Helper()
	database := testkit.Value[string](t, url, "SELECT quote_ident(current_database())")
	testkit.Exec(t, url, "ALTER DATABASE "+database+" SET TimeZone = "+outboxsql.Literal(zone))
	return testkit.Connect(t, url)
}

func TestMessagesAndSQLReadATimeInTheDatabasesZone(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	for _, setting := range append([]string{"CET", "EET", "MET", "WET", "America/New_York"}, unlistedZones...) {
		conn := connectInZone(t, url, setting)
		_, zone, err := outboxsql.ReadServerZone(t.Context(), conn)
		if err != nil || zone == nil {
			t.Errorf("%s: zone %v, error %v", setting, zone, err)
			continue
		}

		for _, month := range []time.Month{time.January, time.July} {
			inGo := time.Date(2027, month, 15, 12, 0, 0, 0, zone)
			var want, inSQL time.Time
			query := "SELECT plain::timestamptz, plain" + outboxsql.AtZone("") + " FROM make_timestamp(2027, $1, 15, 12, 0, 0) AS plain"
			must(t, conn.QueryRow(t.Context(), query, int(month)).Scan(&want, &inSQL))
			if !inGo.Equal(want) || !inSQL.Equal(want) {
				t.Errorf("%s: a session reads %s, Go %s, and SQL %s", setting, want.UTC(), inGo.UTC(), inSQL.UTC())
			}
		}
	}
}

// A stored set has times of the server's clock, or values of the column as they are. So it keeps its rows, however its writer has read the zone.
func TestAStoredSetKeepsItsRowsInEveryZone(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, fmt.Sprintf(delayed, "timestamp")+"ALTER TABLE outbox ALTER created_at TYPE timestamp")
	for zone, local := range map[string]string{"CET": "14:00", "WET": "13:00", "3": "15:00", "-5": "07:00"} {
		conn := connectInZone(t, url, zone)
		_, err := conn.Exec(t.Context(), `TRUNCATE outbox; INSERT INTO outbox (id, created_at)
			SELECT * FROM unnest('{1,2,3,4}'::int[], '{2026-07-15 10:00Z,2026-07-15 11:59Z,2026-07-15 12:01Z,2026-07-15 14:00Z}'::timestamptz[]);
			SET TimeZone = 'UTC'`)
		must(t, err)
		table := openDelayed(t, conn, delayedSpec("due"))

		for stored, want := range map[string]string{
			`{"xid":1,"until":"2026-07-15T12:00:00Z"}`:                           "12",
			`{"xid":1,"column":"created_at","up_to":"2026-07-15 ` + local + `"}`: "12",
			`{"ids":["1","2","3","4"],"after":{"at":"2026-07-15T12:00:00Z"}}`:    "34",
		} {
			var set outboxsql.RowSet
			must(t, json.Unmarshal([]byte(stored), &set))
			var got string
			must(t, conn.QueryRow(t.Context(), "SELECT concat(string_agg(id::text, '' ORDER BY id))"+table.From()+" WHERE "+set.Condition(table)).Scan(&got))
			if got != want {
				t.Errorf("%s: %s has the rows %q, want %s", zone, stored, got, want)
			}
		}
	}
}
