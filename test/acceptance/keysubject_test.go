package acceptance_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

func TestConsumerFollowsOneTenantOfATable(t *testing.T) {
	t.Parallel()
	const subject = "geo.piers.{column:org}.{event_type}.{h3}"
	s := newPiersSystem(t, `CREATE EXTENSION IF NOT EXISTS postgis;
		CREATE TABLE piers (id int, org text, name text, geom geometry DEFAULT 'SRID=4326;POINT(13.4 52.5)', PRIMARY KEY (id, org));
		INSERT INTO piers VALUES (1, 'acme', 'a'), (2, 'acme', 'b'), (3, 'a.b "c"', 'c'), (4, '$all', 'd')`,
		"columns: [name, {tenant: org}], subject: '"+subject+"'")
	bridge := s.Start(t)
	filters := strings.Fields(s.output(t, true, "$all", "area", "--bbox", "13.39,52.49,13.41,52.51", "--subject", "geo.piers.acme.*.{h3}"))
	edit := func(sql string) {
		t.Helper()
		testkit.Exec(t, s.URL, sql)
		want := mirror.Select(t, s.URL, `SELECT ARRAY[id::text, org]::text AS key, name, org AS tenant, ST_AsGeoJSON(geom)::json AS geometry
			FROM piers WHERE org = 'acme' AND ST_X(geom) = 13.4`)
		mirror.Await(t, time.Minute, sql, want, func() []*mirror.Message {
			return slices.DeleteFunc(slices.Clone(s.messages(t)), func(m *mirror.Message) bool {
				return event.IntersectSubjects(filters, []string{m.Subject}) == nil
			})
		}, nil)
	}
	edit("SELECT")
	edit("UPDATE piers SET org = 'other' WHERE id = 1")
	edit("UPDATE piers SET org = 'acme' WHERE id = 3")
	edit("UPDATE piers SET geom = 'SRID=4326;POINT(9 50)' WHERE id = 2")
	edit("TRUNCATE piers")

	// A row that is too large is parked with its key alone.
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (5, 'acme', repeat('x', 17000000))")
	testkit.Eventually(t, time.Minute, func() bool { return len(env.Parked(t, s.Admin, env.Source)) == 1 }, "the row is parked")
	testkit.Exec(t, s.URL, "UPDATE piers SET name = 'e'")
	testkit.Eventually(t, time.Minute, func() bool { return len(env.Parked(t, s.Admin, env.Source)) == 2 }, "its change waits")
	s.output(t, true, "", "parked", "retry", "--all")
	edit("SELECT")
	s.output(t, true, "geo.piers.acme.", "explain", "public.piers:{5,acme}")

	for _, prefix := range []string{"$all.snapshot_end.$all.", "$all.truncated.$all.", "%24all.existing.", `a%2Eb%20"c".removed.`} {
		if !slices.ContainsFunc(s.messages(t), func(m *mirror.Message) bool { return strings.HasPrefix(m.Subject, "geo.piers."+prefix) }) {
			t.Errorf("no subject begins with geo.piers.%s", prefix)
		}
	}
	env.Stop(t, bridge)
	s.Config = strings.Replace(s.Config, "{column:org}", "{column:name}", 1)
	s.output(t, false, "its subject names column name, which is not in the key (id, org)", "doctor")
}

func TestExplainFindsARowAfterASecondGeometryWasAdded(t *testing.T) {
	t.Parallel()
	s := newPiersSystem(t, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE piers (id int PRIMARY KEY, name text, geom geometry);
		INSERT INTO piers VALUES (1, 'a')`, "columns: [name]")
	bridge := s.Start(t)
	s.await(t, 1, "SELECT id AS key, name FROM piers")
	env.Stop(t, bridge)
	testkit.Exec(t, s.URL, "ALTER TABLE piers ADD outline geometry")
	if out := s.output(t, true, "published", "explain", "public.piers:01"); strings.Contains(out, "not searched") {
		t.Error(out)
	}
}
