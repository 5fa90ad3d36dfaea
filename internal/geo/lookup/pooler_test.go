package lookup_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestLookupsShareOnePooledSession(t *testing.T) {
	f := newFixture(t, "id bigint PRIMARY KEY, version int, geom geometry")
	f.exec("INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(13.405 52.525)')")
	pooled := testkit.PgBouncer(t, f.url, "default_pool_size = 1")
	for range 2 {
		rows := []*lookup.Row{f.row("not a number", "1"), f.row("1", "1")}
		if err := open(t, pooled).Batch(t.Context(), rows); err != nil {
			t.Fatal(err)
		}
		if got := rows[1].Feature.Status; got != geometry.StatusOK {
			t.Errorf("status %q", got)
		}
	}
	testkit.ProbePool(t, pooled, "")
}
