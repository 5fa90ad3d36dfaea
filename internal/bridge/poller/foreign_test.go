package poller_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// shardedOutbox makes the outbox keep its rows in the table remote, which it reaches through postgres_fdw.
const shardedOutbox = `
	CREATE EXTENSION postgres_fdw;
	CREATE SERVER shard FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '%d', dbname '%s');
	CREATE USER MAPPING FOR PUBLIC SERVER shard OPTIONS (user 'postgres', password_required 'false');
	DROP TABLE outbox CASCADE;
	CREATE TABLE outbox (id uuid NOT NULL DEFAULT gen_random_uuid(), seq bigserial, aggregate_type text, aggregate_id text, event_type text,
		payload jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz) PARTITION BY RANGE (seq);
	CREATE TABLE remote (LIKE outbox) PARTITION BY RANGE (seq);
	CREATE TABLE remote_1 PARTITION OF remote FOR VALUES FROM (1) TO (3);
	CREATE TABLE remote_2 PARTITION OF remote DEFAULT;
	CREATE FOREIGN TABLE far PARTITION OF outbox DEFAULT SERVER shard OPTIONS (table_name 'remote')`

// The rows 1 and 3 have the same ctid, and so have 2 and 4. A batch reads only one row.
func TestRowsOfRemotePartitionsAreNotFinishedUnread(t *testing.T) {
	for _, published := range []string{"mark", "delete"} {
		t.Run(published, func(t *testing.T) {
			if published == "mark" { // the same guard applies to both
				testkit.Long(t)
			}
			t.Parallel()
			e := newPollEnv(t)
			server := testkit.Connect(t, e.URL).Config()
			testkit.Exec(t, e.URL, fmt.Sprintf(shardedOutbox, server.Port, server.Database))
			testkit.Exec(t, e.URL, "CREATE TABLE other (LIKE outbox INCLUDING DEFAULTS)")
			config := strings.Replace(pollConfig, "outboxes: [", "outboxes: [{table: public.other, kind: event, stream: OUTBOX}, ", 1)
			config += "poll: {batch: 1, published: " + published + "}\n"
			e.grant(config)
			for n := 1; n <= 4; n++ {
				e.Insert("a", n, 10)
			}

			findings, err := doctor.Run(t.Context(), e.load(config), doctor.Options{})
			foreseen := slices.ContainsFunc(findings, func(f doctor.Finding) bool {
				return f.Level == doctor.Fail && strings.Contains(f.Seen, "foreign table public.far")
			})
			if err != nil || !foreseen {
				t.Errorf("doctor finds %v, %v", findings, err)
			}

			b := e.start(config)
			stopped := func() bool {
				return slices.ContainsFunc(b.Status().Bridge.Degraded, func(p health.Problem) bool {
					return strings.Contains(p.Why, "foreign table public.far") && strings.Contains(p.Why, "one foreign table for each partition")
				})
			}
			testkit.Eventually(t, time.Minute, func() bool { return stopped() || e.unpublished() == "" }, "the outbox stops, or all rows are finished")
			testkit.Exec(t, e.URL, `INSERT INTO other (seq, aggregate_type, aggregate_id, event_type, payload) VALUES (1, 'boat', 'b', 'e', '{}')`)
			testkit.Eventually(t, time.Minute, func() bool {
				return testkit.Value[bool](t, e.URL, "SELECT NOT EXISTS (SELECT FROM other WHERE published_at IS NULL)")
			}, "the other outbox is published")
			if left := e.unpublished(); left != "1 2 3 4" {
				t.Fatalf("the stream has %q, and the unpublished rows are %q", e.Events("a"), left)
			}

			testkit.Exec(t, e.URL, `DROP FOREIGN TABLE far;
				CREATE FOREIGN TABLE far_1 PARTITION OF outbox FOR VALUES FROM (1) TO (3) SERVER shard OPTIONS (table_name 'remote_1');
				CREATE FOREIGN TABLE far_2 PARTITION OF outbox DEFAULT SERVER shard OPTIONS (table_name 'remote_2')`)
			e.wantUnpublished("")
			e.WantEvents("a", "1 2 3 4")
			if stopped() {
				t.Error("the outbox is still reported as stopped")
			}
		})
	}
}
