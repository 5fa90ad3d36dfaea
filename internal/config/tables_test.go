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
