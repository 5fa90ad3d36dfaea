package config_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

func TestTablesAreChecked(t *testing.T) {
	const piers = "tables: [{table: public.piers, columns: [name]"
	for text, want := range map[string]string{
		piers + "}]":                    "",
		piers + ", subject: 'a.{h3}'}]": "",
		piers + "}]\nstreams: [{name: S, subjects: [table.>]}]": "",
		"tables: [{table: public.piers, columns: []}]":          "",
		"tables: [{table: public.piers}]":                       "tables[0].columns",
		piers + ", only: {state: [a, null]}}]":                  "",
		piers + ", only: {state: a, b}}]":                       "has no value",
		piers + ", key: [a, a]}]":                               "names a column twice",
		piers + ", geometry: none, subject: 'a.{h3}'}]":         "is not a valid subject",
		piers + ", h3_resolution: 16}]":                         "tables[0].h3_resolution",
		piers + "}]\nstreams: [{name: S, subjects: [a.>]}]":     "produces no subject",
		piers + "}]\nsource: {kind: poll}":                      "tables need a slot",
		piers + "}]\noutboxes: [{table: public.piers}]":         "is also the table of outboxes[0]",
		piers + "}, {table: public.piers, columns: [a]}]":       "is also the table of tables[0]",
		piers + "}]\nslot: {tables_publication: tidegate}":      "is also the publication",
	} {
		c, _, err := config.Load(config.Options{Text: text, Environ: []string{"TIDEGATE_POSTGRES_URL=postgres://localhost/app"}})
		switch {
		case (err == nil) != (want == ""), err != nil && !strings.Contains(err.Error(), want):
			t.Errorf("%s: got %v, want %q", text, err, want)
		case err == nil && (len(c.Outboxes) > 0 || c.Slot.TablesPublication != "tidegate_tables" || c.Tables[0].Collection != "piers"):
			t.Errorf("%s: wrong defaults: %+v", text, c)
		}
	}
}

// A table is copied when its digest changes, so one without a filter must keep that of 0.3.0.
func TestRoutingChangesOnlyWithTheFilter(t *testing.T) {
	routing := func(only string) string {
		text := "tables: [{table: public.piers, columns: [name]" + only + "}]"
		c, _, err := config.Load(config.Options{Text: text, Environ: []string{"TIDEGATE_POSTGRES_URL=postgres://localhost/app"}})
		if err != nil {
			t.Fatal(err)
		}
		return c.Tables[0].Routing(false) + " " + c.Tables[0].Routing(true)
	}
	if want := "1a14c6ff3f5a87a2 81750a68634ec62b"; routing("") != want || routing(", only: {}") != want {
		t.Errorf("without a filter: %s, want %s", routing(""), want)
	}
	if routing(", only: {a: [x, y], b: 1}") != routing(", only: {b: [1], a: [y, x, y]}") {
		t.Error("the order of a filter changes the digest")
	}
	seen := map[string]string{}
	for _, only := range []string{"", "a: x", "b: x", "a: [x, b]", "a: x, b: x", "a: null", "a: 'null'", "a: ''"} {
		digest := routing(", only: {" + only + "}")
		if other, has := seen[digest]; has {
			t.Errorf("{%s} has the digest of {%s}", only, other)
		}
		seen[digest] = only
	}
}
