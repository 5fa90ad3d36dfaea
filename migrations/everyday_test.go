package migrations_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func plainScript(t *testing.T) string {
	t.Helper()
	text, err := migrations.PlainScript()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// After any sequence of deployments, rollbacks and resets, Up leads to the database of a fresh installation, and 0.3.0 can migrate it.
func TestUpRepairsAnyHistory(t *testing.T) {
	want := describe(t, newCaptureTest(t).conn)
	steps := []string{
		released(t, "format2"), released(t, "format3"), released(t, "release050"), script(t), plainScript(t),
		released(t, "release040") + "DELETE FROM tidegate.schema_version WHERE version_id > 7", // 0.4.0 itself locks 0.3.0 out
		"DROP TABLE IF EXISTS outbox", "DROP TABLE IF EXISTS feature_outbox", "DROP SCHEMA IF EXISTS tidegate CASCADE",
		"DROP FUNCTION IF EXISTS tidegate.emit", "DROP FUNCTION IF EXISTS tidegate.place", "DROP FUNCTION IF EXISTS tidegate.previous_place",
		"DROP TABLE IF EXISTS tidegate.uncaptured_rows CASCADE",
	}
	c, random := databaseAfter(t), rand.New(rand.NewPCG(1, 1))
	for round := range 30 {
		history := random.Perm(len(steps))[:3]
		for _, i := range history {
			c.exec(steps[i])
		}
		if round%3 == 0 {
			c.exec(script(t))
		} else {
			list, err := migrations.List(t.Context(), c.url, pgsession.Unlimited())
			if err != nil {
				t.Fatal(err)
			}
			pending := strings.Count(fmt.Sprint(list), migrations.Pending)
			if r := up(t, c.url, migrations.Options{}); len(r.Applied) != pending {
				t.Errorf("after %v: %d are pending, and Up applies %s", history, pending, names(r.Applied))
			}
		}
		if got := describe(t, c.conn); got != want || states(t, c.url) != allApplied {
			t.Fatalf("after %v: %s\n%s", history, states(t, c.url), got)
		}
	}
}

func TestAResetOfTheSchemaIsRepairedAlsoIfPostGISReturnsLater(t *testing.T) {
	c := newCaptureTest(t, "DROP TABLE features, feature_outbox; ALTER TABLE outbox RENAME TO events")
	if r := up(t, c.url, migrations.Options{}); len(r.Applied) > 0 || len(r.Kept) != 1 {
		t.Errorf("what was dropped or renamed on purpose: %+v", r)
	}
	c.exec("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
	c.want(names(up(t, c.url, migrations.Options{}).Applied), "outbox")
	c.want(names(up(t, c.url, migrations.Options{CreatePostGIS: true}).Applied), "features place previous_place place_in_degrees")
}

func TestPlainScriptIsRecognized(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := connect(t, url)
	exec(t, conn, "BEGIN;"+plainScript(t)+"ROLLBACK")
	if query[bool](t, conn, "SELECT to_regclass('outbox') IS NOT NULL") {
		t.Error("the script has committed")
	}
	exec(t, conn, plainScript(t)+"SELECT tidegate.emit('a', '1', 'b', NULL)")
	if r := up(t, url, migrations.Options{}); names(r.Applied) != "uncaptured" || len(r.Kept) > 0 {
		t.Errorf("%+v", r)
	}
}

func TestUpAndCaptureWorkInAnyOrderByDifferentRoles(t *testing.T) {
	for i, order := range []string{"up capture up", "capture up capture", "format3 capture up", "format3 up capture", "release040 up capture", "dba up capture"} {
		t.Run(order, func(t *testing.T) {
			c := databaseAfter(t)
			named := strings.NewReplacer("{app}", fmt.Sprint("app", i), "{gis}", fmt.Sprint("gis", i), "{db}", query[string](t, c.conn, "SELECT current_database()")).Replace
			c.exec(named(`DROP ROLE IF EXISTS {app}, {gis}; CREATE ROLE {app} LOGIN; CREATE ROLE {gis} LOGIN; ALTER DATABASE {db} OWNER TO {app}; GRANT CREATE ON DATABASE {db} TO {gis};
				GRANT CREATE ON SCHEMA public TO {app}, {gis}; ALTER DEFAULT PRIVILEGES FOR ROLE {app}, {gis}, current_user REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
				SET ROLE {gis}; CREATE TABLE piers (id int PRIMARY KEY, version int, geom geometry); INSERT INTO piers VALUES (1, 1, 'POINT(1 1)');
				CREATE TABLE moves (feature_id int, feature_version int, event_type text, previous_place float8[]); RESET ROLE`))
			piers := migrations.Capture{Table: "piers", Outbox: "moves"}
			for step := range strings.FieldsSeq(order) {
				switch step {
				case "up":
					up(t, c.url+named("&user={app}"), migrations.Options{})
				case "dba":
					c.create(piers)
				case "capture":
					c.createFollowingHints(piers, c.url+named("&user={gis}"))
				default:
					c.exec(named("SET ROLE {app}"), released(t, step), named("GRANT EXECUTE ON FUNCTION tidegate.place TO {gis}; RESET ROLE"))
				}
			}
			c.exec(named("SET ROLE {gis}"), "UPDATE piers SET geom = 'POINT(2 2)'")
			c.want(query[string](t, c.conn, "SELECT previous_place::text FROM moves"), "{0,1,1,1,1,1,1}")
			if strings.ContainsAny(order, "34") {
				c.exec("SELECT tidegate.place(geom) FROM piers")
			}
			c.want(states(t, c.url), allApplied)
		})
	}
}

func (c *captureTest) createFollowingHints(capture migrations.Capture, url string) {
	c.Helper()
	for range 3 {
		_, err := capture.Create(c.Context(), url)
		if err == nil {
			return
		}
		refused, is := errors.AsType[*pgconn.PgError](err)
		if !is || !strings.Contains(refused.Hint, "GRANT") {
			c.Fatal(err)
		}
		c.exec(refused.Hint[strings.Index(refused.Hint, "GRANT"):])
	}
	c.Fatal("the hints do not help")
}

func TestAnApplicationWithoutRightsStillMigratesAtItsStart(t *testing.T) {
	c := databaseAfter(t, released(t, "release040"), "DROP ROLE IF EXISTS starter; CREATE ROLE starter LOGIN; GRANT SELECT ON tidegate.schema_version TO starter")
	if r := up(t, c.url+"&user=starter", migrations.Options{}); len(r.Applied) > 0 || len(r.Kept) != 2 {
		t.Errorf("%+v", r)
	}
}

func TestPlaceIsTheBeginningOfPreviousPlace(t *testing.T) {
	c := newCaptureTest(t)
	c.want(query[string](t, c.conn, `SELECT coalesce(string_agg(ST_AsEWKT(g), ' '), '') FROM unnest(ARRAY[0, 4326, 25832, 999]) srid,
		unnest(ARRAY['POINT(1 2)', 'POINT EMPTY', NULL, 'LINESTRING M(0 0 1,3 4 1,9 1 1)', 'POLYGON((0 0,5 5,5 0,0 5,0 0))', 'POLYGON((-179 0,179 0,179 5,-179 0))',
			'MULTIPOINT(EMPTY,1 1)', 'CIRCULARSTRING(0 0,1 1,2 0)', 'GEOMETRYCOLLECTION(POINT(1 1),POLYGON((0 0,5 0,5 5,0 0)))', 'TIN(((0 0,1 0,1 1,0 0)))',
			'LINESTRING(0 0,1e300 1e300)']) wkt, ST_SetSRID(wkt::geometry, srid) g WHERE tidegate.place(g) IS DISTINCT FROM (tidegate.previous_place(g))[1:7]`), "")
}

func TestOneHintLetsTheOwnerMigrateAfterASuperuser(t *testing.T) {
	for name, change := range map[string]string{
		"nothing is pending":   "SELECT",
		"a step is pending":    "DROP FUNCTION tidegate.emit",
		"the schema is closed": "REVOKE ALL ON SCHEMA tidegate FROM PUBLIC",
	} {
		t.Run(name, func(t *testing.T) {
			c := newCaptureTest(t, change, "DO $$ BEGIN CREATE ROLE late_owner LOGIN; EXCEPTION WHEN duplicate_object THEN NULL; END $$",
				"DO $$ BEGIN EXECUTE format('ALTER DATABASE %I OWNER TO late_owner', current_database()); END $$")
			url := c.url + "&user=late_owner"
			_, err := migrations.Up(t.Context(), url, migrations.Options{})
			refused, ok := errors.AsType[*pgconn.PgError](err)
			if !ok {
				t.Fatal(err)
			}
			_, grants, _ := strings.Cut(refused.Hint, "run: ")
			c.exec(grants)
			up(t, url, migrations.Options{})
			c.want(states(t, url), allApplied)
		})
	}
}
