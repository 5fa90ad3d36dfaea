package catalog_test

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestACopySelectsTheRowsWhoseTextIsInTheFilter(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	execOn(t, conn, `CREATE COLLATION anycase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
		CREATE TYPE stage AS ENUM ('a', 'b'); CREATE DOMAIN staged AS stage;
		CREATE TABLE c (k int PRIMARY KEY, t text COLLATE anycase, e stage, d staged, n int2); ALTER TABLE c REPLICA IDENTITY FULL;
		INSERT INTO c VALUES (1, 'a', 'a', 'a', 1), (2, 'A', 'b', 'b', 2), (3, NULL, NULL, NULL, NULL), (4, 'a', 'b', 'a', 2)`)

	for want, only := range map[string]map[string][]string{
		"14": {"t": {"a"}},
		"3":  {"t": {event.Null}},
		"13": {"e": {"a", "new", event.Null}},
		"23": {"d": {"b", event.Null}},
		"4":  {"e": {"b", event.Null}, "n": {"2", "1", event.Null}, "t": {"a"}},
		"":   {"e": {"new"}},
	} {
		shape, err := catalog.ReadShape(t.Context(), conn, "public.c", []string{"k"}, nil, "", only)
		if err != nil {
			t.Fatal(err)
		}
		c, err := catalog.ReadChunk(t.Context(), conn, catalog.ChunkQuery{Shape: shape, Rows: 9, Bytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}

		got := ""
		for _, row := range c.Rows {
			got += string(row[0].Data)
		}
		if got != want || (shape.LackingValue() != "") != slices.Contains(only["e"], "new") {
			t.Errorf("%q selects %s, want %s; %s", only, got, want, shape.LackingValue())
		}
	}
}
