package maintain_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestRowsThatCameWithAnAttachedPartitionStay(t *testing.T) {
	t.Parallel()
	s := newScene(t, env.Options{Migrations: migrations.Options{Partition: migrations.Daily}})
	s.Start(t)
	m := newMaintainer(t, s.Config, s.URL)
	const (
		bounds = " FOR VALUES FROM ('2020-01-01') TO ('2020-01-02');"
		create = "CREATE TABLE part (LIKE outbox INCLUDING DEFAULTS);"
		fill   = "INSERT INTO part (seq, aggregate_type, aggregate_id, event_type, created_at) VALUES (1, 'a', '1', 'made', '2020-01-01 12:00');"
		attach = "ALTER TABLE outbox ATTACH PARTITION part" + bounds
	)
	for _, c := range []struct {
		name         string
		stays        bool
		transactions []string
	}{
		{"filled first", true, []string{create, fill, attach}},
		{"in one transaction", true, []string{create + fill + attach}},
		{"detached for a time", true, []string{"CREATE TABLE part PARTITION OF outbox" + bounds, "ALTER TABLE outbox DETACH PARTITION part", fill, attach}},
		{"two levels", true, []string{strings.Replace(create, ";", " PARTITION BY RANGE (created_at); CREATE TABLE leaf PARTITION OF part DEFAULT", 1), fill, attach}},
		{"no lower bound", true, []string{create, fill, strings.Replace(attach, "'2020-01-01'", "MINVALUE", 1)}},
		{"attached first", false, []string{create, attach, fill}},
		{"attached first in one transaction", false, []string{create + attach + fill}},
	} {
		for _, sql := range c.transactions {
			testkit.Exec(t, s.URL, sql)
		}
		if c.stays {
			_, err := m.Run(t.Context())
			if exitcode.Code(err) != exitcode.Found || rowCount(t, s) != 1 {
				t.Fatalf("%s: %d rows are left of 1: %v", c.name, rowCount(t, s), err)
			}
			testkit.Exec(t, s.URL, regexp.MustCompile("COMMENT ON .*").FindString(exitcode.Hint(err)))
		}
		if run(t, m); rowCount(t, s) != 0 {
			t.Fatalf("%s: the row is not deleted", c.name)
		}
		testkit.Exec(t, s.URL, "DROP TABLE IF EXISTS part")
		if !testkit.IsLong() {
			break
		}
	}
}

func TestPartitionsOfPartmanAreDroppedButNotCreated(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox (id uuid, seq bigserial, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
			created_at timestamptz NOT NULL, published_at timestamptz) PARTITION BY RANGE (created_at);
		CREATE INDEX ON outbox (seq);
		CREATE TABLE outbox_p2020_01_01 PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO ('2020-01-02');
		CREATE TABLE outbox_p2020_01_02 PARTITION OF outbox FOR VALUES FROM ('2020-01-02') TO ('2020-01-03');
		CREATE SCHEMA "Part man";
		CREATE TABLE "Part man".part_config AS SELECT 'public.outbox' AS parent_table`)
	m := newMaintainer(t, pollingConfig, url)
	if r := run(t, m); len(r.Created) > 0 || strings.Join(r.Dropped, " ") != "public.outbox_p2020_01_01" {
		t.Errorf("created %v, dropped %v", r.Created, r.Dropped)
	}
	testkit.Exec(t, url, `UPDATE "Part man".part_config SET parent_table = 'public.other'`)
	if r := run(t, m); len(r.Created) == 0 {
		t.Error("no partition is created although pg_partman manages only another table")
	}
}
