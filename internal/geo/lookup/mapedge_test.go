package lookup_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestPolygonsAtTheEdgeOfTheMapKeepTheirShape lets PostGIS compare, for each first position, direction and hemisphere of a ring.
func TestPolygonsAtTheEdgeOfTheMapKeepTheirShape(t *testing.T) {
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	f.exec("INSERT INTO features VALUES (1, 1, NULL)")
	for _, c := range []struct{ name, ring, want string }{
		{"Arctic Ocean", "-180 70,-60 72,60 72,179.9999 70,179.9999 90,-180 90", ""},
		{"short of both sides", "-179.9 70,-60 72,60 72,179.9 70,179.9 90,-179.9 90", ""},
		{"short of the pole", "-180 70,-60 72,60 72,179.9999 70,179.9999 89.9,179.9999 89.9,-180 89.9", ""},
		{"clipped for Mercator", "-179.99 70,-60 72,60 72,180 70,180 85.05,-179.99 85.05", ""},
		{"wide sector", "-120 70,0 72,120 70,120 90,-120 90", ""},
		{"position on the pole's edge", "-180 70,-60 72,60 72,179 70,179 90,100 90,-180 90", ""},
		{"one corner on the pole", "-170 70,0 60,170 70,170 90", ""},
		{"box", "-180 70,179.9999 70,179.9999 90,-180 90", ""},
		{"narrow sector across", "170 70,-170 70,-170 90,170 90", "((170 70,180 70,180 90,170 90,170 70)),((-170 70,-180 70,-180 90,-170 90,-170 70))"},
		{"slice across", "170 70,-170 70,0 90", "((170 70,180 70,180 90,170 90,170 70)),((-170 70,-180 70,-180 90,-170 90,-170 70))"},
		{"wide sector across", "100 70,-170 70,-20 70,-20 90,100 90", "((100 70,180 70,180 90,100 90,100 70)),((-20 70,-180 70,-180 90,-20 90,-20 70))"},
		{"0 to 360", "0 70,120 70,240 70,359 70,359 90,0 90", "((0 70,180 70,180 90,0 90,0 70)),((-1 70,-180 70,-180 90,-1 90,-1 70))"},
		{"around the pole", "-179.9 70,-60 70,60 70,179.9 70", "((-180 70,180 70,180 90,-180 90,-180 70))"},
	} {
		ring := strings.Split(c.ring, ",")
		for i := range 4 * len(ring) {
			slices.Reverse(ring)
			first, north := i/4, 1-i&2
			stored := fmt.Sprintf("((%s))", strings.Join(slices.Concat(ring[first:], ring[:first+1]), ","))
			f.exec("UPDATE features SET geom = ST_Scale(ST_GeomFromText($1, 4326), 1, $2::int)", "POLYGON"+stored, north)
			row := f.row("1", "1")
			f.batch(row)
			const query = `SELECT CASE WHEN ST_IsValid(g) THEN ST_Equals(g, ST_Scale(ST_GeomFromText($2, 4326), 1, $3::int)) ELSE false END
				FROM ST_GeomFromGeoJSON($1::text) AS g`
			var same bool
			err := f.conn.QueryRow(t.Context(), query, string(row.Feature.JSON), "MULTIPOLYGON("+cmp.Or(c.want, stored)+")", north).Scan(&same)
			if err != nil || !same || c.want == "" && !row.Feature.Valid {
				t.Errorf("%s: %s is published as %s, valid %v: %v", c.name, stored, row.Feature.JSON, row.Feature.Valid, err)
				break
			}
		}
	}

	// Valid as it is stored, but the parts overlap on Earth.
	f.exec("UPDATE features SET geom = 'SRID=4326;MULTIPOLYGON(((170 0,190 0,190 9,170 9,170 0)),((-175 1,-160 1,-160 5,-175 1)))'")
	row := f.row("1", "1")
	f.batch(row)
	if g := row.Feature; g.Valid || !g.HasValid {
		t.Errorf("overlapping parts: valid %v, known %v", g.Valid, g.HasValid)
	}
}
