package migrations_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// captureTest is a test with a migrated database, and the warnings of its connection.
type captureTest struct {
	*testing.T
	url      string
	conn     *pgx.Conn
	warnings []string
}

// newCaptureTest migrates a new database and runs the setup statements in it.
func newCaptureTest(t *testing.T, setup ...string) *captureTest {
	t.Helper()
	c := &captureTest{T: t, url: testkit.SharedPostgres(t).Database(t)}
	up(t, c.url, migrations.Options{})
	config, err := pgx.ParseConfig(c.url)
	if err != nil {
		t.Fatal(err)
	}
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if n.Severity == "WARNING" {
			c.warnings = append(c.warnings, n.Message)
		}
	}
	if c.conn, err = pgx.ConnectConfig(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.conn.Close(t.Context()) })
	c.exec(setup...)
	return c
}

func (c *captureTest) exec(statements ...string) {
	c.Helper()
	for _, sql := range statements {
		exec(c.T, c.conn, sql)
	}
}

func (c *captureTest) create(o migrations.Capture) *migrations.Captured {
	c.Helper()
	r, err := o.Create(c.Context(), c.url)
	if err != nil {
		c.Fatal(err)
	}
	return r
}

// events removes the rows of public.outbox and returns them.
func (c *captureTest) events() string {
	c.Helper()
	return query[string](c.T, c.conn, `WITH deleted AS (DELETE FROM public.outbox RETURNING *)
		SELECT coalesce(string_agg(concat_ws(' ', event_type, aggregate_id, aggregate_version, payload), E'\n' ORDER BY seq), '') FROM deleted`)
}

// features removes the rows of public.feature_outbox and returns them.
func (c *captureTest) features() string {
	c.Helper()
	return query[string](c.T, c.conn, `WITH deleted AS (DELETE FROM public.feature_outbox RETURNING *)
		SELECT coalesce(string_agg(concat_ws(' ', event_type, feature_id, feature_version, previous_place[1:3]), E'\n' ORDER BY seq), '') FROM deleted`)
}

func (c *captureTest) want(got, want string) {
	c.Helper()
	if got != want {
		c.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestEveryWayToChangeFeaturesIsCaptured(t *testing.T) {
	c := newCaptureTest(t)
	c.create(migrations.Capture{Table: "public.features"})
	for _, step := range []struct{ sql, want string }{
		{"INSERT INTO features (id, geom) VALUES (1, 'SRID=4326;POINT(13 52)'), (2, NULL)", "created 1 1\ncreated 2 1"},
		{"UPDATE features SET geom = 'SRID=4326;POINT(14 52)', version = 2 WHERE id = 1", "changed 1 2 {4326,13,52}"},
		{"UPDATE features SET version = 3 WHERE id = 1", "changed 1 3"},
		{"UPDATE features SET version = version", ""},
		{"UPDATE features SET id = 9 WHERE id = 1", "removed 1 4 {4326,14,52}\ncreated 9 3"},
		{`INSERT INTO features (id, geom) VALUES (9, 'SRID=4326;POINT(15 52)'), (3, NULL)
			ON CONFLICT (id) DO UPDATE SET geom = excluded.geom, version = features.version + 1`, "changed 9 4 {4326,14,52}\ncreated 3 1"},
		{
			`MERGE INTO features f USING (VALUES (2, 5), (3, 5), (4, 1)) AS v(id, version) ON f.id = v.id
			WHEN MATCHED AND f.id = 3 THEN DELETE WHEN MATCHED THEN UPDATE SET version = v.version WHEN NOT MATCHED THEN INSERT (id) VALUES (v.id)`,
			"removed 3 2\nchanged 2 5\ncreated 4 1",
		},
		{"DELETE FROM features WHERE id = 9", "removed 9 5 {4326,15,52}"},
		{"TRUNCATE features", "removed 2 6\nremoved 4 2"},
		{"DELETE FROM features", ""},
		{
			"BEGIN; SET LOCAL tidegate.event_type = 'surveyed'; INSERT INTO features (id) VALUES (1); UPDATE features SET version = 2; UPDATE features SET id = 2; COMMIT",
			"surveyed 1 1\nsurveyed 1 2\nremoved 1 3\ncreated 2 2",
		},
		{"BEGIN; DELETE FROM features; ROLLBACK", ""},
	} {
		c.exec(step.sql)
		if got := c.features(); got != step.want {
			t.Errorf("%s\ngot:\n%s\nwant:\n%s", step.sql, got, step.want)
		}
	}
	if _, err := c.conn.PgConn().CopyFrom(t.Context(), strings.NewReader("7\n8\n"), "COPY features (id) FROM STDIN"); err != nil {
		t.Fatal(err)
	}
	c.want(c.features(), "created 7 1\ncreated 8 1")
}

func TestAnnouncedChangesAreNotCapturedAgain(t *testing.T) {
	c := newCaptureTest(t)
	c.create(migrations.Capture{Table: "public.features"})
	c.exec(`BEGIN;
		SET LOCAL tidegate.announced = 'public.parcels, public.features';
		INSERT INTO features (id) VALUES (1);
		SET LOCAL tidegate.announced = '';
		INSERT INTO features (id) VALUES (2);
		SET LOCAL tidegate.announced = 'public.feature';
		INSERT INTO features (id) VALUES (3);
		COMMIT`,
		"INSERT INTO features (id) VALUES (4)")
	c.want(c.features(), "created 2 1\ncreated 3 1\ncreated 4 1")
}

// TestUnusualGeometriesDoNotFailTheStatement includes geometries that PostGIS functions reject, and some that crash the server in
// ST_PointOnSurface.
func TestUnusualGeometriesDoNotFailTheStatement(t *testing.T) {
	c := newCaptureTest(t, "ALTER TABLE features ALTER geom TYPE geometry")
	c.create(migrations.Capture{Table: "public.features"})
	places := map[string]string{
		"POINT EMPTY":                                          "",
		"POINT(NaN 1)":                                         "",
		"POINT(3 4)":                                           "{0,3,4,3,4,3,4}",
		"POINT(2 1e308)":                                       "{0,2,1e+308,2,1e+308,2,1e+308}",
		"POLYGON((0 0,4 0,4 4,0 4,0 0))":                       "{0,2,2,0,0,4,4}",
		"POLYGON((0 0,NaN 1,1 1,0 0))":                         "{0,0,0,0,0,1,1}",
		"POLYGON((0 0,0 0,0 0,0 0))":                           "{0,0,0,0,0,0,0}",
		"MULTIPOINT(EMPTY,1 2)":                                "{0,1,2,1,2,1,2}",
		"MULTILINESTRING(EMPTY,(0 0,1 1,2 2))":                 "{0,1,1,0,0,2,2}",
		"GEOMETRYCOLLECTION(POINT EMPTY,POINT(1 1))":           "{0,1,1,1,1,1,1}",
		"GEOMETRYCOLLECTION(GEOMETRYCOLLECTION(POINT(1 1)))":   "{0,1,1,1,1,1,1}",
		"MULTIPOLYGON(EMPTY,((0 0,4 0,4 4,0 4,0 0)))":          "{0,2,2,0,0,4,4}",
		"SRID=3857;LINESTRING(0 0,0 0)":                        "{4326,0,0,0,0,0,0}",
		"SRID=990001;LINESTRING(0 0,1 1,2 2)":                  "{990001,1,1,0,0,2,2}", // PostGIS does not know the system
		"SRID=25832;LINESTRING(0 0,1 1,1e30 1e30)":             "a point in its box",   // nor can it transform this
		"GEOMETRYCOLLECTION EMPTY":                             "",
		"CIRCULARSTRING(0 0,1 1,2 0)":                          "{0,1,1,0,0,2,1}",
		"TIN(((0 0 0,0 0 1,0 1 0,0 0 0)))":                     "{0,0,0,0,0,0,1}",
		"POLYHEDRALSURFACE(((0 0 0,0 0 1,0 1 1,0 1 0,0 0 0)))": "{0,0,0,0,0,0,1}",
		"CURVEPOLYGON(CIRCULARSTRING(0 0,4 0,4 4,0 4,0 0))":    "a point in its box",
	}
	for shape, want := range places {
		c.exec("INSERT INTO features (id, geom) VALUES (1, '"+shape+"')", "TRUNCATE feature_outbox", "DELETE FROM features")
		got := query[string](t, c.conn, "SELECT coalesce(previous_place[1:7]::text, '') FROM feature_outbox")
		if got != want && (want != "a point in its box" || got == "") {
			t.Errorf("%s: previous place %s, want %s", shape, got, want)
		}
	}
	c.exec("INSERT INTO features (id, geom) VALUES (1, ST_MakePoint('infinity', 1)), (2, ST_Buffer(ST_MakePoint(1, 1), 1, 100000))", "DELETE FROM features")
	if len(c.warnings) > 0 {
		t.Errorf("warnings %q", c.warnings)
	}
}

func TestPayloadHasTheNamedColumns(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE "Order Lines" ("order" int NOT NULL, "no%" int, "it's" text, price numeric, due date, seen timestamptz, v int, PRIMARY KEY ("order", "no%"))`)
	capture := migrations.Capture{Table: "public.Order Lines", Columns: []string{"it's", "due"}}
	c.create(capture)
	c.exec(`INSERT INTO "Order Lines" VALUES (1, 1, 'a', 1, 'infinity')`,
		`UPDATE "Order Lines" SET seen = now()`, // not in the payload
		`UPDATE "Order Lines" SET "it's" = NULL`)
	c.want(c.events(), `created {1,1} {"due": "infinity", "it's": "a"}`+"\n"+`changed {1,1} {"due": "infinity", "it's": null}`)

	// A second run replaces the first.
	capture = migrations.Capture{Table: "Order Lines", Columns: []string{"price"}, AggregateType: "%s's order", ID: []string{"order"}, Version: "v", SchemaVersion: 2}
	c.create(capture)
	c.exec(`UPDATE "Order Lines" SET price = 2, v = 7`)
	if got := query[string](t, c.conn, "SELECT aggregate_type || ' ' || headers FROM outbox"); got != `%s's order {"Schema-Version": "2"}` {
		t.Errorf("type and headers: %s", got)
	}
	c.want(c.events(), `changed 1 7 {"price": 2}`)
	c.exec(`UPDATE "Order Lines" SET "order" = 2`, `DELETE FROM "Order Lines"`)
	c.want(c.events(), "removed 1 8 {\"price\": 2}\ncreated 2 7 {\"price\": 2}\nremoved 2 8 {\"price\": 2}")

	for i := range 2 {
		r, err := capture.Remove(t.Context(), c.url)
		if err != nil || r.Changed != (i == 0) {
			t.Errorf("removed %d times: %+v, %v", i+1, r, err)
		}
	}
	c.exec(`INSERT INTO "Order Lines" VALUES (1, 1)`)
	c.want(c.events(), "")
}

func TestEventsDoNotDependOnSessionSettings(t *testing.T) {
	c := newCaptureTest(t, "CREATE TABLE bookings (day date PRIMARY KEY, until timestamptz, length interval, price float8, key bytea)")
	c.create(migrations.Capture{Table: "bookings", Columns: []string{"until", "length", "price", "key"}})
	c.exec("SET DateStyle = 'German'; SET TimeZone = 'Asia/Tokyo'; SET search_path = ''; SET standard_conforming_strings = off",
		"SET IntervalStyle = 'sql_standard'; SET extra_float_digits = -5; SET bytea_output = 'escape'",
		"INSERT INTO public.bookings VALUES ('2026-12-24', '2026-12-25 09:00+09', '1 day 2 hours', 0.1::float8 + 0.2, 'ab')")
	c.want(c.events(), `created 2026-12-24 {"key": "\\x6162", "price": 0.30000000000000004, "until": "2026-12-25T00:00:00+00:00", "length": "1 day 02:00:00"}`)
}

func TestTooLargePayloadIsOmittedFromItsEvent(t *testing.T) {
	var columns, names []string
	for i := range 120 { // more than the 100 arguments that a function can have
		columns, names = append(columns, fmt.Sprintf("c%d text", i)), append(names, fmt.Sprintf("c%d", i))
	}
	c := newCaptureTest(t, "CREATE TABLE wide (id int PRIMARY KEY, "+strings.Join(columns, ", ")+")")
	c.create(migrations.Capture{Table: "wide", Columns: names})
	c.exec("INSERT INTO wide (id, c119) VALUES (1, repeat('x', 900000)), (2, repeat('x', 1000000))")
	const sizes = "SELECT string_agg(length(payload->>'c119') || headers::text, ' ' ORDER BY aggregate_id) FROM outbox WHERE payload <> '{}'"
	if got := query[string](t, c.conn, sizes); got != `900000{"Schema-Version": "1"}` {
		t.Errorf("payloads that fit: %s", got)
	}
	if got := query[string](t, c.conn, "SELECT aggregate_id || headers FROM outbox WHERE payload = '{}'"); got != `2{"Schema-Version": "1", "Payload-Omitted": "too large"}` {
		t.Errorf("payloads that are too large: %s", got)
	}
}

func TestRenamedAndDroppedColumnsLoseNoEvent(t *testing.T) {
	c := newCaptureTest(t, "CREATE TABLE orders (id int PRIMARY KEY, unused int, status text, total int)")
	c.create(migrations.Capture{Table: "orders", Columns: []string{"status", "total"}})
	c.exec("INSERT INTO orders VALUES (1, 0, 'new', 5)",
		"ALTER TABLE orders DROP COLUMN unused",
		"UPDATE orders SET total = 6",
		"ALTER TABLE orders RENAME status TO state",
		"UPDATE orders SET state = 'paid'",
		"ALTER TABLE orders DROP COLUMN total",
		"UPDATE orders SET state = 'sent'",
		"ALTER TABLE orders RENAME TO purchases",
		"DELETE FROM purchases")
	c.want(c.events(), "created 1 {\"total\": 5, \"status\": \"new\"}\nchanged 1 {\"total\": 6, \"status\": \"new\"}")
	if r := c.create(migrations.Capture{Table: "purchases", Columns: []string{"status=state"}}); r.Published != 3 || r.Waiting != 0 {
		t.Errorf("after running capture again: %+v", r)
	}
	c.want(c.events(), "changed 1 {\"status\": \"paid\"}\nchanged 1 {\"status\": \"sent\"}\nremoved 1 {\"status\": \"sent\"}")
	c.exec("INSERT INTO purchases VALUES (3, 'new')")
	c.want(c.events(), `created 3 {"status": "new"}`)

	// A waiting change whose column was renamed since is not published with NULL. It keeps waiting.
	c.exec("ALTER TABLE purchases RENAME state TO phase", "INSERT INTO purchases VALUES (4, 'new')", "ALTER TABLE purchases RENAME phase TO stage")
	capture := migrations.Capture{Table: "purchases", Columns: []string{"status=stage"}}
	if r := c.create(capture); r.Published != 0 || r.Waiting != 1 {
		t.Errorf("a change with the former column name: %+v", r)
	}
	c.want(query[string](t, c.conn, "SELECT problem || new_row FROM tidegate.uncaptured"), `it has no column stage{"id": "4", "phase": "new"}`)
	c.exec("INSERT INTO purchases VALUES (5, 'new')") // later changes no longer wait behind it
	c.want(c.events(), `created 5 {"status": "new"}`)
	c.exec(`UPDATE tidegate.uncaptured SET new_row = new_row || '{"stage": "new"}'`)
	c.create(capture)
	c.want(c.events(), `created 4 {"status": "new"}`)

	// The triggers of the renamed table keep their function when another table gets the old name.
	c.exec("CREATE TABLE orders (id int PRIMARY KEY, a int)")
	c.create(migrations.Capture{Table: "orders", Columns: []string{"a"}})
	c.exec("INSERT INTO purchases VALUES (1, 'new')", "INSERT INTO orders VALUES (2, 3)")
	c.want(c.events(), "created 1 {\"status\": \"new\"}\ncreated 2 {\"a\": 3}")
}

func TestEventsWaitWhileTheOutboxCannotBeWritten(t *testing.T) {
	c := newCaptureTest(t, "CREATE TABLE orders (id int PRIMARY KEY, total int)")
	orders := migrations.Capture{Table: "orders", Columns: []string{"total"}}
	c.create(orders)
	c.create(migrations.Capture{Table: "features"})
	c.exec("ALTER TABLE outbox RENAME payload TO data", "ALTER TABLE feature_outbox RENAME TO away",
		"INSERT INTO orders VALUES (1, 5), (2, 6)", "INSERT INTO features (id, geom) VALUES (1, 'SRID=4326;POINT(13 52)')", "TRUNCATE features")
	want := []string{
		`tidegate: 2 changes of public.orders wait in tidegate.uncaptured: column "payload" of relation "outbox" does not exist`,
		`tidegate: 1 changes of public.features wait in tidegate.uncaptured: relation "public.feature_outbox" does not exist`,
		`tidegate: 1 changes of public.features wait in tidegate.uncaptured: earlier changes of the table wait`,
	}
	if strings.Join(c.warnings, "\n") != strings.Join(want, "\n") {
		t.Errorf("warnings %q", c.warnings)
	}
	if _, err := orders.Create(t.Context(), c.url); err == nil {
		t.Error("an outbox without a payload is accepted")
	}
	// Later changes wait too. Otherwise the last event of the row would have its former total.
	c.exec("ALTER TABLE outbox RENAME data TO payload", "ALTER TABLE away RENAME TO feature_outbox", "UPDATE orders SET total = 7 WHERE id = 1")
	if r := c.create(orders); r.Published != 3 || r.Waiting != 0 {
		t.Errorf("after the repair: %+v", r)
	}
	c.want(c.events(), "created 1 {\"total\": 5}\ncreated 2 {\"total\": 6}\nchanged 1 {\"total\": 7}")
	c.create(migrations.Capture{Table: "features"})
	c.want(c.features(), "created 1 1\nremoved 1 2 {4326,13,52}")

	// A lock timeout on the outbox does not fail the statement either. If tidegate.uncaptured is missing too, there is only a warning.
	other := connect(t, c.url)
	exec(t, other, "BEGIN; LOCK TABLE outbox")
	c.exec("SET lock_timeout = '10ms'", "INSERT INTO orders VALUES (3, 7)")
	exec(t, other, "ROLLBACK")
	c.exec("RESET lock_timeout")
	c.create(orders)
	c.exec("SET lock_timeout = '10ms'")
	exec(t, other, "DROP VIEW tidegate.uncaptured; BEGIN; LOCK TABLE outbox")
	c.exec("INSERT INTO orders VALUES (4, 7)")
	exec(t, other, "ROLLBACK")
	if got := c.warnings[len(c.warnings)-1]; got != "tidegate: the INSERT of public.orders was not captured: canceling statement due to lock timeout" {
		t.Errorf("last warning %q", got)
	}
}

// TestCaptureTriggersRunAsTheTableOwner has a superuser create the triggers. Code of the owner that they run, such as a cast, must not get the
// superuser's privileges.
func TestCaptureTriggersRunAsTheTableOwner(t *testing.T) {
	c := newCaptureTest(t, "DROP ROLE IF EXISTS surveyor, gis_owner; CREATE ROLE surveyor; CREATE ROLE gis_owner",
		"ALTER TABLE features OWNER TO gis_owner; GRANT INSERT ON features TO surveyor")
	features := migrations.Capture{Table: "features"}
	var refused *migrations.CaptureError
	if _, err := features.Create(t.Context(), c.url); !errors.As(err, &refused) || refused.Hint != `GRANT INSERT ON "public"."feature_outbox" TO "gis_owner"` {
		t.Errorf("an owner without privileges: %v", err)
	}
	c.exec("GRANT INSERT ON feature_outbox TO gis_owner")
	c.create(features)
	c.exec("SET ROLE surveyor", "INSERT INTO features (id) VALUES (1)", "RESET ROLE")
	c.want(c.features(), "created 1 1")
	if got := query[string](t, c.conn, `SELECT proowner::regrole::text FROM pg_proc WHERE proname = 'capture public.features'`); got != "gis_owner" {
		t.Errorf("the function runs as %s", got)
	}
	c.exec("REVOKE INSERT ON feature_outbox FROM gis_owner", "SET ROLE surveyor", "INSERT INTO features (id) VALUES (2)", "RESET ROLE")
	if len(c.warnings) != 1 || !strings.Contains(c.warnings[0], "1 changes of public.features wait") {
		t.Errorf("warnings %q", c.warnings)
	}
}

func TestPartitionedTableIsCapturedThroughItsParent(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE orders (id int, day int, total int, PRIMARY KEY (id, day)) PARTITION BY LIST (day);
		CREATE TABLE orders_1 PARTITION OF orders FOR VALUES IN (1); CREATE TABLE orders_2 PARTITION OF orders FOR VALUES IN (2)`)
	c.create(migrations.Capture{Table: "orders", Columns: []string{"total"}})
	c.exec("INSERT INTO orders VALUES (1, 1, 5)", "UPDATE orders SET total = 6", "UPDATE orders SET day = 2", "TRUNCATE orders")
	c.want(c.events(), `created {1,1} {"total": 5}
changed {1,1} {"total": 6}
removed {1,1} {"total": 6}
created {1,2} {"total": 6}
removed {1,2} {"total": 6}`)

	c.exec("INSERT INTO orders_2 VALUES (1, 2, 5)")
	c.want(c.events(), `created {1,2} {"total": 5}`)
	c.exec("UPDATE orders_2 SET total = 7", "UPDATE orders SET total = 8")
	c.want(c.events(), "changed {1,2} {\"total\": 7}\nchanged {1,2} {\"total\": 8}")
}

// TestEachChangeOfARowHasItsEvent runs statements that change the same rows several times, or their keys.
func TestEachChangeOfARowHasItsEvent(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE people (id int PRIMARY KEY); INSERT INTO people VALUES (1);
		CREATE TABLE orders (id int PRIMARY KEY, buyer int REFERENCES people ON DELETE SET NULL, payer int REFERENCES people ON DELETE SET NULL, agent int REFERENCES people ON DELETE SET NULL);
		INSERT INTO orders VALUES (2, 1, 1, 1), (1, 1, 1, 1);
		CREATE TABLE parts (id int, day int, total int, PRIMARY KEY (id, day)) PARTITION BY LIST (day);
		CREATE TABLE parts_1 PARTITION OF parts FOR VALUES IN (1); CREATE TABLE parts_2 PARTITION OF parts FOR VALUES IN (2);
		INSERT INTO parts VALUES (1, 1, 5), (2, 1, 5), (3, 1, 5)`)
	c.create(migrations.Capture{Table: "orders", Columns: []string{"buyer", "payer", "agent"}})
	c.create(migrations.Capture{Table: "parts", Columns: []string{"total"}})
	for _, step := range []struct{ sql, want string }{
		{"DELETE FROM people", `changed 2 {"agent": 1, "buyer": null, "payer": 1}
changed 1 {"agent": 1, "buyer": null, "payer": 1}
changed 2 {"agent": 1, "buyer": null, "payer": null}
changed 1 {"agent": 1, "buyer": null, "payer": null}
changed 2 {"agent": null, "buyer": null, "payer": null}
changed 1 {"agent": null, "buyer": null, "payer": null}`},
		{"INSERT INTO people VALUES (7)", ""},
		{"WITH a AS (UPDATE orders SET id = id + 10 WHERE id = 2), b AS (UPDATE orders SET buyer = 7 WHERE id = 1) SELECT", `changed 1 {"agent": null, "buyer": 7, "payer": null}
removed 2 {"agent": null, "buyer": null, "payer": null}
created 12 {"agent": null, "buyer": null, "payer": null}`},
		{"UPDATE parts SET total = total + id, day = CASE id WHEN 2 THEN 2 ELSE 1 END", `changed {1,1} {"total": 6}
removed {2,1} {"total": 5}
created {2,2} {"total": 7}
changed {3,1} {"total": 8}`},
		{`CREATE FUNCTION suppress() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
			CREATE TRIGGER suppress BEFORE INSERT ON parts_2 FOR EACH ROW EXECUTE FUNCTION suppress()`, ""},
		{"UPDATE parts SET total = 9, day = CASE id WHEN 1 THEN 2 ELSE day END", `removed {1,1} {"total": 6}
changed {3,1} {"total": 9}
changed {2,2} {"total": 9}`},
	} {
		c.exec(step.sql)
		if got := c.events(); got != step.want {
			t.Errorf("%s\ngot:\n%s\nwant:\n%s", step.sql, got, step.want)
		}
	}
}

func TestTruncateWritesAnEventForEachRemovedRow(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child () INHERITS (parent);
		CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY LIST (id);
		CREATE TABLE parts_1 PARTITION OF parts FOR VALUES IN (1); CREATE TABLE parts_2 PARTITION OF parts FOR VALUES IN (2);
		INSERT INTO parent VALUES (1); INSERT INTO child VALUES (2); INSERT INTO parts VALUES (1), (2)`)
	c.create(migrations.Capture{Table: "parent", Columns: []string{"id"}})
	c.create(migrations.Capture{Table: "parts", Columns: []string{"id"}})
	c.exec("DROP TRIGGER tidegate_capture_truncate ON parts_1")
	c.exec("TRUNCATE ONLY parent")
	c.want(c.events(), `removed 1 {"id": 1}`)
	c.exec("TRUNCATE parts")
	c.want(c.events(), "removed 1 {\"id\": 1}\nremoved 2 {\"id\": 2}")
}

// TestUnpublishableChangesAreListedInUncaptured changes the type of a captured column to one whose values jsonb cannot hold.
func TestUnpublishableChangesAreListedInUncaptured(t *testing.T) {
	c := newCaptureTest(t, "CREATE TABLE notes (id int PRIMARY KEY, note text)")
	notes := migrations.Capture{Table: "notes", Columns: []string{"note"}}
	c.create(notes)
	c.exec("ALTER TABLE notes ALTER note TYPE json USING note::json", `INSERT INTO notes VALUES (1, '{"a": 1}'), (2, '{"a": "\u0000"}'), (3, '1e200000')`)
	c.want(c.events(), "")
	c.want(query[string](t, c.conn, "SELECT string_agg(new_row->>'note', ' ' ORDER BY seq) FROM tidegate.uncaptured"), `{"a": 1} {"a": "\u0000"} 1e200000`)
	c.exec("ALTER TABLE notes ALTER note TYPE text")
	if r := c.create(notes); r.Published != 3 {
		t.Errorf("as text: %+v", r)
	}
}

func TestWaitingChangesOfPartitionsAreReportedAndPublished(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE parts_1 PARTITION OF parts DEFAULT`)
	parts := migrations.Capture{Table: "parts", Columns: []string{"id"}}
	c.create(parts)
	c.exec("ALTER TABLE outbox RENAME TO away", "INSERT INTO parts_1 VALUES (1)", "INSERT INTO parts VALUES (2)", "ALTER TABLE away RENAME TO outbox")
	if r, err := parts.Remove(t.Context(), c.url); err != nil || r.Waiting != 2 {
		t.Errorf("removed: %+v, %v", r, err)
	}
	if r := c.create(parts); r.Published != 2 || r.Waiting != 0 {
		t.Errorf("created again: %+v", r)
	}
	c.want(c.events(), "created 1 {\"id\": 1}\ncreated 2 {\"id\": 2}")
}

func TestOtherAfterRowTriggersCauseAWarning(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE orders (id int PRIMARY KEY, other int REFERENCES orders);
		CREATE FUNCTION noop() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
		CREATE TRIGGER earlier BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION noop();
		CREATE TRIGGER statement AFTER INSERT ON orders EXECUTE FUNCTION noop()`)
	orders := migrations.Capture{Table: "orders", Columns: []string{"other"}}
	if r := c.create(orders); r.Warning != "" {
		t.Errorf("warning %s", r.Warning)
	}
	c.exec("CREATE TRIGGER totals AFTER UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION noop()")
	if r := c.create(orders); !strings.Contains(r.Warning, "check totals, ") {
		t.Errorf("warning %q", r.Warning)
	}
}

func TestVersionsCanBeBigint(t *testing.T) {
	c := newCaptureTest(t, "ALTER TABLE features ALTER version TYPE bigint")
	c.create(migrations.Capture{Table: "features"})
	c.exec("INSERT INTO features (id, version) VALUES (1, 3000000000)")
	c.want(c.features(), "created 1 3000000000")
}

func TestTableOwnersCanCaptureTheirTables(t *testing.T) {
	c := newCaptureTest(t, "DROP ROLE IF EXISTS sales, stock; CREATE ROLE sales LOGIN; CREATE ROLE stock LOGIN",
		"GRANT CREATE ON SCHEMA tidegate, public TO sales, stock; GRANT INSERT ON outbox TO sales, stock")
	for _, role := range []string{"sales", "stock"} {
		c.exec("SET ROLE "+role, "CREATE TABLE "+role+"_items (id int PRIMARY KEY)", "RESET ROLE")
		items := migrations.Capture{Table: role + "_items", Columns: []string{"id"}}
		url := c.url + "&user=" + role
		if _, err := items.Create(t.Context(), url); err != nil {
			t.Fatal(err)
		}
		c.exec("REVOKE INSERT ON outbox FROM "+role, "INSERT INTO "+role+"_items VALUES (1)", "GRANT INSERT ON outbox TO "+role)
		c.exec("SET ROLE " + role)
		if n := query[int](t, c.conn, "SELECT count(*) FROM tidegate.uncaptured"); n != 1 {
			t.Errorf("%s sees %d changes, want only its own", role, n)
		}
		c.exec("RESET ROLE")
		if role == "sales" {
			continue // its change still waits when stock reads tidegate.uncaptured
		}
		if r, err := items.Create(t.Context(), url); err != nil || r.Published != 1 {
			t.Errorf("%s runs capture again: %+v, %v", role, r, err)
		}
	}
}

// TestSQLInCaptureDocumentationWorks runs the SQL for features in docs/tables.md, and uses the settings that the page names.
func TestSQLInCaptureDocumentationWorks(t *testing.T) {
	page, err := os.ReadFile("../docs/tables.md")
	if err != nil {
		t.Fatal(err)
	}
	c := newCaptureTest(t)
	c.create(migrations.Capture{Table: "public.features"})
	_, section, _ := strings.Cut(string(page), "\n### Capture a table of features\n")
	section, _, _ = strings.Cut(section, "\n#")
	for _, block := range regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(section, -1) {
		c.exec(block[1])
	}
	c.exec(`BEGIN;
		SET LOCAL tidegate.announced = 'public.features';
		INSERT INTO features (id) VALUES (43);
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (43, 1, 'surveyed');
		SET LOCAL tidegate.announced = '';
		COMMIT`)
	c.exec(`BEGIN;
		SET LOCAL tidegate.event_type = 'moved';
		UPDATE features SET geom = ST_SetSRID(ST_MakePoint(13.42, 52.52), 4326), version = version + 1 WHERE id = 43;
		COMMIT`)
	c.want(c.features(), `created 42 1
changed 42 2 {4326,13.404954,52.520008}
removed 42 3 {4326,13.41,52.52}
surveyed 43 1
moved 43 2`)
	c.exec("UPDATE features SET geom = NULL", "UPDATE features SET version = version", "UPDATE features SET version = 9")
	c.want(c.features(), "changed 43 3 {4326,13.42,52.52}\nchanged 43 9")
}

// TestConcurrentChangesOfARowAreCapturedInOrder has four sessions change the same rows. Each event gets its seq while the row is locked.
func TestConcurrentChangesOfARowAreCapturedInOrder(t *testing.T) {
	c := newCaptureTest(t, "INSERT INTO features (id) SELECT generate_series(1, 5)")
	c.create(migrations.Capture{Table: "features"})
	rounds := testkit.Repeats(60, 300)
	var sessions sync.WaitGroup
	for range 4 {
		conn := connect(t, c.url)
		sessions.Go(func() {
			for i := range rounds {
				const sql = "BEGIN; UPDATE features SET version = version + 1 WHERE id = $; UPDATE features SET version = version + 1 WHERE id = $; COMMIT"
				if _, err := conn.Exec(t.Context(), strings.ReplaceAll(sql, "$", fmt.Sprint(i%5+1))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	sessions.Wait()
	const wrong = `SELECT count(*) FROM (SELECT feature_version - lag(feature_version, 1, 1) OVER (PARTITION BY feature_id ORDER BY seq) AS step FROM feature_outbox) s WHERE step <> 1`
	if n := query[int](t, c.conn, wrong); n != 0 {
		t.Errorf("%d events are out of order", n)
	}
	if n := query[int](t, c.conn, "SELECT count(*) FROM feature_outbox"); n != 4*2*rounds {
		t.Errorf("%d events", n)
	}
}

func TestTablesThatCannotBeCapturedAreRefusedWithAHint(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE plain (id int PRIMARY KEY, maybe int, shape geometry);
		CREATE TABLE keyless (a int); CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); CREATE TABLE noted (id int PRIMARY KEY, note json); CREATE VIEW v AS SELECT 1 AS id;
		CREATE TABLE unversioned (id int PRIMARY KEY, geom geometry); CREATE TABLE coded (id text PRIMARY KEY, version int, geom geometry);
		CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parts DEFAULT;
		CREATE TABLE strict_outbox (id int NOT NULL, feature_id int, feature_version int, event_type text)`)
	a := []string{"id"}
	for _, test := range []struct {
		capture migrations.Capture
		want    string
	}{
		{migrations.Capture{Table: "nosuch"}, "there is no table nosuch"},
		{migrations.Capture{Table: "v", Columns: a}, "public.v is a view"},
		{migrations.Capture{Table: "part", Columns: a}, "public.part is a partition of public.parts"},
		{migrations.Capture{Table: "keyless", Columns: []string{"a"}}, "public.keyless has no primary key"},
		{migrations.Capture{Table: "deferred", Columns: a}, "public.deferred has no primary key that is checked immediately"},
		{migrations.Capture{Table: "noted", Columns: []string{"note"}}, "column note of public.noted has type json"},
		{migrations.Capture{Table: "parts"}, "public.parts has no geometry column"},
		{migrations.Capture{Table: "unversioned"}, "public.unversioned has no integer column version"},
		{migrations.Capture{Table: "plain", Columns: []string{"nosuch"}}, "public.plain has no column nosuch"},
		{migrations.Capture{Table: "plain", Columns: []string{"shape"}}, "column shape of public.plain is a geometry"},
		{migrations.Capture{Table: "plain", Columns: a, ID: []string{"maybe"}}, "column maybe of public.plain can be NULL"},
		{migrations.Capture{Table: "outbox", Columns: a}, "public.outbox is the outbox itself"},
		{migrations.Capture{Table: "features", AggregateType: "a"}, "events of features have"},
		{migrations.Capture{Table: "features", Outbox: "nosuch"}, "there is no outbox nosuch"},
		{migrations.Capture{Table: "features", Outbox: "public.outbox"}, "outbox public.outbox has no column feature_id"},
		{migrations.Capture{Table: "features", Outbox: "strict_outbox"}, "column id of outbox public.strict_outbox needs a value"},
	} {
		_, err := test.capture.Create(t.Context(), c.url)
		var refused *migrations.CaptureError
		if !errors.As(err, &refused) || !strings.HasPrefix(err.Error(), test.want) || refused.Hint == "" {
			t.Errorf("%+v: %v", test.capture, err)
		}
	}
	// The key has another type than feature_id, which PostgreSQL reports before anything is created.
	if _, err := (migrations.Capture{Table: "coded"}).Create(t.Context(), c.url); err == nil || !strings.Contains(err.Error(), `"feature_id" is of type bigint`) {
		t.Errorf("coded: %v", err)
	}
	if got := query[int](t, c.conn, "SELECT count(*) FROM pg_trigger WHERE tgname LIKE 'tidegate%'"); got != 0 {
		t.Errorf("%d triggers were created", got)
	}
}

func TestCaptureFindsPostGISInASchemaOfItsOwn(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := connect(t, url)
	exec(t, conn, `CREATE SCHEMA "Ext ensions"; CREATE EXTENSION postgis SCHEMA "Ext ensions"`)
	up(t, url, migrations.Options{})
	if _, err := (migrations.Capture{Table: "features"}).Create(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	exec(t, conn, `INSERT INTO features (geom) VALUES ("Ext ensions".ST_SetSRID("Ext ensions".ST_MakePoint(13, 52), 4326)); DELETE FROM features`)
	if got := query[string](t, conn, "SELECT previous_place::text FROM feature_outbox WHERE event_type = 'removed'"); got != "{4326,13,52,13,52,13,52}" {
		t.Errorf("previous place %s", got)
	}
}

func TestPrintedSQLDoesWhatCreateDoes(t *testing.T) {
	c := newCaptureTest(t)
	capture := migrations.Capture{Table: "features"}
	c.exec("DROP SCHEMA tidegate CASCADE") // as in a database whose outboxes the application created
	script, err := capture.SQL(t.Context(), c.url)
	if err != nil {
		t.Fatal(err)
	}
	c.exec(script, "INSERT INTO features (id) VALUES (1)", "DELETE FROM features")
	c.want(c.features(), "created 1 1\nremoved 1 2")
	if script, err = capture.RemoveSQL(t.Context(), c.url); err != nil {
		t.Fatal(err)
	}
	c.exec(script, "INSERT INTO features (id) VALUES (1)")
	c.want(c.features(), "")
}

func TestUnknownHeightKeepsThePlace(t *testing.T) {
	c := newCaptureTest(t, "SELECT")
	const same = `SELECT tidegate.previous_place(g) = tidegate.previous_place(ST_Force2D(g)) AND tidegate.place(g) = tidegate.place(ST_Force2D(g))
		FROM (SELECT 'SRID=31467;LINESTRING Z(3500000 5200000 1, 3500100 5200000 NaN, 3500200 5200100 3)'::geometry) AS shape (g)`
	if !query[bool](t, c.conn, same) {
		t.Error("the place differs from that of the shape without heights")
	}
}
