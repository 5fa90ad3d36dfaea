package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestStatusCountsLeftOutRowsOfALargeTable(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE shared (id serial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload text,
			created_at timestamptz, published_at timestamptz, lane text) WITH (fillfactor = 10);
		INSERT INTO shared (payload, lane) SELECT repeat('x', 900), CASE WHEN n <= 2200 THEN 'ours' END FROM generate_series(1, 2204) n`)
	for _, kind := range []string{"wal", "poll"} {
		text := fmt.Sprintf("source: {name: app, kind: %s}\npostgres: {url: %q}\noutboxes: [{table: public.shared, only: {lane: ours}}]", kind, url)
		cfg, _, err := config.Load(config.Options{Text: text})
		if err != nil {
			t.Fatal(err)
		}
		var st status.Summary
		st.CountLeftOut(t.Context(), cfg)
		got := fmt.Sprint(st.LeftOut)
		if !strings.Contains(got, "4 of the newest 1000 rows") || !strings.Contains(got, "lane = NULL") {
			t.Errorf("%s: left out: %s", kind, got)
		}
	}
}
