package maintain_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// markedRows has the columns of an outbox whose rows are all published.
const markedRows = `(id text, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz, due timestamptz,
	published_at timestamptz DEFAULT now())`

func idsIn(t *testing.T, url, table string) string {
	t.Helper()
	return testkit.Value[string](t, url, "SELECT coalesce(string_agg(DISTINCT id, ' ' ORDER BY id), '') FROM "+table)
}

// Ripe rows are a second older than retention.keep, and unripe ones ten minutes younger.
func TestRowsAndPartitionsGoOnlyAfterRetentionKeep(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	for _, keep := range []string{"20m", "900h"} {
		testkit.Exec(t, url, strings.NewReplacer(
			"UNRIPE", "now() - interval '"+keep+"' + interval '10 min'",
			"RIPE", "now() - interval '"+keep+"' - interval '1 s'",
		).Replace(`DROP TABLE IF EXISTS plain, scheduled, parted;
			CREATE TABLE plain `+markedRows+`; CREATE TABLE scheduled `+markedRows+`; CREATE TABLE parted `+markedRows+` PARTITION BY RANGE (created_at);
			CREATE TABLE ripe PARTITION OF parted FOR VALUES FROM ('2000-01-01') TO (RIPE);
			CREATE TABLE unripe PARTITION OF parted FOR VALUES FROM (RIPE) TO (UNRIPE);
			CREATE TABLE future PARTITION OF parted FOR VALUES FROM (UNRIPE) TO ('2200-01-01');
			INSERT INTO plain (id, created_at) VALUES ('ripe', RIPE), ('unripe', UNRIPE);
			INSERT INTO scheduled (id, created_at, due) VALUES ('ripe', '2001-01-01', RIPE), ('unripe', '2001-01-01', UNRIPE);
			INSERT INTO parted (id, created_at) VALUES ('ripe', '2001-01-01'), ('unripe', RIPE)`))

		config := strings.Replace(pollingConfig, "keep: 1h", "keep: "+keep, 1) +
			"outboxes: [{table: public.plain}, {table: public.scheduled, due: due}, {table: public.parted}]\n"
		if _, err := newMaintainer(t, config, url).Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, table := range []string{"plain", "scheduled", "parted"} {
			if left := idsIn(t, url, table); left != "unripe" {
				t.Errorf("with retention.keep %s, %s has the rows %q", keep, table, left)
			}
		}
	}
}

// Each table has more rows without a date than a page holds.
func TestOddTablesLoseExactlyTheirOldRows(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	for table, change := range map[string]string{
		"nulls_first": "CREATE INDEX ON nulls_first (created_at NULLS FIRST)",
		"nulls_last":  "CREATE INDEX ON nulls_last (created_at)",
		"distributed": testkit.CitusCatalog + "INSERT INTO pg_dist_partition VALUES ('distributed')",
	} {
		testkit.Exec(t, url, fmt.Sprintf(`CREATE TABLE %[1]s %[2]s;
			INSERT INTO %[1]s (id) SELECT 'undated' FROM generate_series(1, 15);
			INSERT INTO %[1]s (id, created_at) SELECT 'old', date '2001-01-01' + n FROM generate_series(1, 15) n; %[3]s`, table, markedRows, change))

		var afterPages []int64
		m := newMaintainer(t, pollingConfig+"outboxes: [{table: public."+table+"}]\n", url)
		m.Progress = func(_ string, deleted int64) { afterPages = append(afterPages, deleted) }
		run(t, m)
		if left := idsIn(t, url, table); left != "undated" || !slices.Equal(afterPages, []int64{10, 15, 15}) {
			t.Errorf("%s has the rows %q; so many were deleted after each page: %v", table, left, afterPages)
		}
	}

	// The first page reaches the rows without a date, so no value says where a next one would begin.
	testkit.Exec(t, url, "INSERT INTO nulls_last (id, created_at) VALUES ('old', '2001-01-01')")
	if r := run(t, newMaintainer(t, pollingConfig+"outboxes: [{table: public.nulls_last}]", url)); r.Deleted != 1 {
		t.Errorf("deleted %d rows of 1", r.Deleted)
	}

	_, err := newMaintainer(t, pollingConfig+`outboxes: [{table: public.nulls_last, columns: {created_at: ""}}]`, url).Run(t.Context())
	if exitcode.Code(err) != exitcode.Usage || !strings.Contains(err.Error(), "no column shows when a row was created") {
		t.Errorf("without created_at: %v", err)
	}
}

// The default partition has a row of the second hour after the last partition.
func TestNoPartitionIsCreatedForRowsOfTheDefaultOne(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox `+markedRows+` PARTITION BY RANGE (created_at); CREATE TABLE rest PARTITION OF outbox DEFAULT;
		CREATE TABLE last PARTITION OF outbox FOR VALUES FROM (now() + interval '68.5 h') TO (now() + interval '69.5 h');
		INSERT INTO outbox (id, created_at) VALUES ('early', now() + interval '71 h')`)
	if r := run(t, newMaintainer(t, pollingConfig, url)); len(r.Created) != 2 || idsIn(t, url, "rest") != "early" {
		t.Errorf("created %v, want the first hour and the third", r.Created)
	}
}
