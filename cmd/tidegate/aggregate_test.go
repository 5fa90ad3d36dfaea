package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAnAggregateBelongsToOneOutbox(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			url := testkit.Postgres(t).PlainDatabase(t)
			config := fmt.Sprintf("source: {name: app, kind: %s}\npostgres: {url: %q}\nnats: {url: %q}\noutboxes:", kind, url, testkit.NATS(t).URL())
			for _, schema := range []string{"t00", "t01", "t02"} {
				testkit.Exec(t, url, fmt.Sprintf(`CREATE SCHEMA %s; CREATE TABLE %[1]s.outbox (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text,
					event_type text DEFAULT 'e', payload jsonb DEFAULT '{}', created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`, schema))
				config += fmt.Sprintf("\n- {table: %s.outbox, subject: 'tenant.%[1]s.{aggregate_id}'}", schema)
			}
			testkit.Binary(t).Start(t, testkit.Call{Args: []string{"run"}, Config: config}).WaitReady(t, time.Minute)
			testkit.Exec(t, url, `INSERT INTO t00.outbox (aggregate_type, aggregate_id) VALUES ('a', '1');
				INSERT INTO t01.outbox (aggregate_type, aggregate_id) VALUES ('a', '1'), ('a', '1'), ('a', '2'), ('urn:a', 'b:1')`)
			testkit.Eventually(t, time.Minute, func() bool {
				const marked = "SELECT bool_and(published_at IS NOT NULL) FROM (TABLE t00.outbox UNION ALL TABLE t01.outbox) AS both_outboxes"
				return kind == "wal" || testkit.Value[bool](t, url, marked)
			}, "no row is pending")

			const several = "several outboxes have it: t00.outbox and t01.outbox"
			for _, c := range []struct {
				command string
				code    int
				says    string
			}{
				{"replay --redeliver --aggregate a/1", exitcode.Usage, several},
				{"replay --redeliver --dry-run --aggregate a/1", exitcode.Usage, "--aggregate t00.outbox:a/1"},
				{"replay --all --aggregate a/1", exitcode.Usage, several},
				{"verify --repair --all --aggregate a/1", exitcode.Usage, several},
				{"verify --all --aggregate a/1", 0, "t01.outbox"},
				{"replay --redeliver --aggregate t00.outbox:", exitcode.Usage, "--aggregate is empty"},
				{"replay --redeliver --dry-run --aggregate t01.outbox:a/1", 0, "2 rows would be"},
				{"replay --redeliver --dry-run --aggregate a/1 --from-id t00.outbox:1", 0, "1 row would be"},
				{"replay --redeliver --dry-run --aggregate t02.outbox:a/1", 0, "No row matches"},
				{"replay --redeliver --dry-run --aggregate a/2", 0, "would be published again"},
				{"replay --redeliver --dry-run --aggregate urn:a/b:1", 0, "would be published again"},
				{"explain --aggregate a/1", 0, "events of t00.outbox:a/1: 1 "},
				{"explain --aggregate a/1", 0, "events of t01.outbox:a/1: "},
				{"explain --aggregate t01.outbox:a/1", 0, "events of t01.outbox:a/1: "},
				{"explain --aggregate t02.outbox:a/1", exitcode.Found, "NOT FOUND"},
				{"explain --aggregate urn:a/b:1", 0, "events of urn:a/b:1: 1 "},
			} {
				code, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: strings.Fields(c.command), Config: config})
				if code != c.code || !strings.Contains(output, c.says) {
					t.Errorf("%s: exit code %d, want %d and %q in:\n%s", c.command, code, c.code, c.says, output)
				}
			}
		})
	}
}

func TestParkedAggregateBelongsToOneOutbox(t *testing.T) {
	p := &parked{rows: []*parking.Row{
		{State: parking.Parked, Table: "a.outbox", AggregateType: "job", AggregateID: "1"},
		{State: parking.Parked, Table: "b.outbox", AggregateType: "job", AggregateID: "1"},
		{State: parking.Parked, Table: "b.outbox", AggregateType: "urn:job", AggregateID: "2"},
	}}
	for filter, want := range map[parkedFilter]int{
		{}:                                      3,
		{aggregate: "job/1"}:                    0,
		{aggregate: "a.outbox:job/1"}:           1,
		{aggregate: "job/1", table: "b.outbox"}: 1,
		{aggregate: "urn:job/2"}:                1,
		{aggregate: "a.outbox:urn:job/2"}:       0,
	} {
		r := &parkedRequest{state: parking.Parked, filter: filter}
		if rows, err := r.choose(p, nil); len(rows) != want || (err != nil) != (want == 0) {
			t.Errorf("%+v selects %d rows, want %d: %v", filter, len(rows), want, err)
		}
	}
}
