package doctor_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestTableThatContradictsTheFileGetsAWarning(t *testing.T) {
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	database := pg.PlainDatabase(t)
	const tenRows = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) SELECT 'boat', 'a', 'Moved', to_timestamp(n) FROM generate_series(1, 10) n;"
	const dueColumn = "ALTER TABLE outbox ADD available_at timestamptz NOT NULL DEFAULT now();"
	for i, c := range []struct {
		sql  string
		keys map[string]any
		want expected
	}{
		{sql: tenRows, want: expected{check: "evidence", level: doctor.OK, seen: "rows sampled: 10"}},
		{
			sql:  tenRows + "ALTER TABLE outbox ADD aggregate_version bigint; UPDATE outbox SET aggregate_version = id % 2",
			want: expected{check: "evidence", level: doctor.Warn, seen: "falls in 5 of 9"},
		},
		{
			sql:  tenRows + "ALTER TABLE outbox ADD seq int; UPDATE outbox SET seq = id % 2",
			want: expected{check: "evidence", level: doctor.Warn, seen: "column seq puts events out of order"},
		},
		{
			sql:  tenRows + "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, ALTER id DROP IDENTITY; UPDATE outbox SET id = 1 WHERE id = 2",
			want: expected{check: "evidence", level: doctor.Warn, seen: "repeats in 1 of 10"},
		},
		{
			sql:  tenRows + "ALTER TABLE outbox ALTER payload TYPE text; UPDATE outbox SET payload = lo_from_bytea(0, '{}')",
			want: expected{check: "evidence", level: doctor.Warn, seen: "refers to large objects"},
		},
		{
			sql: "CREATE TABLE receipts (event bigint REFERENCES outbox)", keys: map[string]any{"source.kind": "poll", "poll.published": "delete"},
			want: expected{check: "evidence", level: doctor.Warn, seen: "receipts can refer to them"},
		},
		{
			sql:  "ALTER TABLE outbox ADD aggregatetype text, ADD aggregateid text, ADD type text",
			keys: map[string]any{"source.kind": "poll", "poll.published": "delete"},
			want: expected{check: "evidence", level: doctor.Warn, seen: "may delete each row in the transaction"},
		},
		{sql: dueColumn + tenRows, want: expected{check: "due", level: doctor.OK, seen: "none of 10 sampled rows is due later"}},
		{
			sql:  dueColumn + tenRows + "UPDATE outbox SET available_at = 'infinity' WHERE id = 3",
			want: expected{check: "due", level: doctor.Warn, seen: "every row is published at once"},
		},
		{
			sql:  tenRows + "ALTER TABLE outbox ADD available_at timestamptz; UPDATE outbox SET available_at = created_at",
			keys: map[string]any{"source.kind": "poll", "poll.published": "delete", "outboxes[0].due": "available_at"},
			want: expected{check: "order", level: doctor.Warn, seen: "available_at first, which is also set"},
		},
	} {
		t.Run(c.want.seen, func(t *testing.T) {
			t.Parallel()
			s := newSetup(t, pg, nats, "e"+strconv.Itoa(i), database)
			s.exec(c.sql)
			for key, value := range c.keys {
				s.set(key, value)
			}

			f := s.find(s.runDoctor(), c.want)
			if strings.Contains(f.Seen, "version") {
				s.apply(f.Fix[0])
				s.find(s.runDoctor(), expected{check: "evidence", level: doctor.OK, seen: "none contradicts"})
			}
		})
	}
}
