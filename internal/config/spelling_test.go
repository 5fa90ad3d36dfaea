package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

func TestComparedValuesKeepTheirSpelling(t *testing.T) {
	const file = `postgres: {url: "postgres://localhost/app"}
outboxes: [{table: public.outbox, only: {a: @, b: [@]}, published: {column: c, pending: @}}, {table: public.jobs, published: {column: c, done: @}}]
tables: [{table: public.boats, columns: [], only: {a: @, b: [@]}}]`
	for value := range strings.FieldsSeq("0042 1.10 0x1F 1e3 1_000 +7 TRUE 2026-01-02 .inf 123456789012345678901234567890") {
		c, _, err := config.Load(config.Options{Text: strings.ReplaceAll(file, "@", value), Environ: []string{}})
		if err != nil {
			t.Fatal(value, err)
		}
		o, table := c.Outboxes[0], c.Tables[0]
		got := slices.Concat(o.Only["a"], o.Only["b"], o.Published.Pending, []string{c.Outboxes[1].Published.Done}, table.Only["a"], table.Only["b"])
		if !slices.Equal(got, slices.Repeat([]string{value}, 6)) {
			t.Errorf("%s is read as %q", value, got)
		}
	}
}
