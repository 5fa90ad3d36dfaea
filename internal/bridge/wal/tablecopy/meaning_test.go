package tablecopy_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestChangesUnderAnotherNameAreNotTheTables(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	s.run(lifeBoth)
	s.exec("INSERT INTO piers VALUES (1, 'a')")
	s.await("piers", "created 1")
	s.exec(`CREATE TABLE fresh (LIKE piers INCLUDING ALL); INSERT INTO fresh TABLE piers;
		ALTER TABLE piers RENAME TO former; ALTER TABLE fresh RENAME TO piers;
		INSERT INTO former VALUES (2, 'b'); DELETE FROM former WHERE id = 1; TRUNCATE former`)
	s.await("piers", copyOfOne)
	if got := s.events("table.piers.>"); got != "created 1, "+copyOfOne {
		t.Fatalf("got %s", got)
	}
	s.exec("ALTER TABLE buoys RENAME TO aside; INSERT INTO aside VALUES (1, 'a'); ALTER TABLE aside RENAME TO buoys")
	s.await("buoys", copyOfOne) // the catalog has no trace of that
}

func TestEditedRoutingStartsACopy(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	stop := s.run(lifePiers)
	s.exec("INSERT INTO piers VALUES (1, 'a')")
	s.await("piers", "created 1")
	stop()
	stop = s.run(strings.Replace(lifePiers, "[name]", "[name], h3_resolution: 5", 1)) // without a geometry, that changes no message
	s.exec("UPDATE piers SET name = 'b'")
	s.await("piers", "created 1, changed 1")
	stop()
	s.run(strings.Replace(lifePiers, "[name]", "[name], collection: jetties", 1))
	s.await("jetties", copyOfOne)
}

func TestAddedGeometryIsPublishedOnlyIfItIsNamed(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	s.exec("CREATE EXTENSION postgis; ALTER TABLE piers REPLICA IDENTITY FULL")
	stop := s.run(lifePiers)
	s.exec("ALTER TABLE piers ADD home geography(Point, 4326); INSERT INTO piers VALUES (1, 'a', 'POINT(9.5 54.3)')")
	s.await("piers", "created 1")
	stop()
	stop = s.run(lifePiers)
	s.exec("UPDATE piers SET name = 'b'")
	s.await("piers", "created 1, changed 1")
	if got := s.events("geo.>"); got != "" {
		t.Fatalf("with the geometry: %s", got)
	}
	stop()
	s.run(strings.Replace(lifePiers, "[name]", "[name], geometry: home", 1))
	testkit.Eventually(t, time.Minute, func() bool { return s.events("geo.>") == copyOfOne }, "the table is copied with its geometry")
}
