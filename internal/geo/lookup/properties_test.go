package lookup_test

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
)

func TestPropertiesAreWholeOrOmittedAndTellTheirVersion(t *testing.T) {
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry, name text, depth int")
	f.exec(`INSERT INTO features VALUES (1, 2, 'POINT(1 1)', 'a "b"', 7), (2, 2, NULL, NULL, 8), (3, 2, NULL, repeat('x', 300), 9),
		(4, 2, NULL, repeat(chr(1), 50), 9), (5, 2, 'SRID=25833;POINT(1e9 1e9)', 'far', 9)`)
	f.table.Properties, f.table.MaxBytes = []string{"name", "depth"}, 200
	given := func(values string) *lookup.Row {
		r := f.row("1", "1")
		r.Given, r.Values = true, []byte(values)
		return r
	}
	deleted := f.row("9", "2")
	deleted.Values, deleted.Properties = []byte("25 23 (earlier,1)"), []byte("{}")

	cases := []struct {
		row  *lookup.Row
		want string
	}{
		{f.row("1", "2"), `ok {"name":"a \"b\"","depth":7}`},
		{f.row("3", "2"), "omitted_too_large "},
		{f.row("2", "1"), `newer {"name":null,"depth":8}`},
		{given("25 23 (c,1)"), `ok {"name":"c","depth":1}`},
		{given("25 25 (c,1)"), `ok {"name":"c","depth":"1"}`},
		{f.row("4", "2"), "omitted_too_large "},
		{deleted, "missing "},
		{f.row("5", "3"), `stale {"name":"far","depth":9}`},
	}
	var rows []*lookup.Row
	for _, c := range cases {
		rows = append(rows, c.row)
	}
	f.batch(rows...)

	for _, c := range cases {
		if got := fmt.Sprintf("%s %s", c.row.PropertiesStatus(), c.row.Properties); got != c.want || c.row.Unreadable != nil {
			t.Errorf("feature %s: got %s, want %s: %v", c.row.ID, got, c.want, c.row.Unreadable)
		}
	}
}
