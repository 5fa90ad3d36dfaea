package unattended_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// The standby is named while the bridge runs, and its role lacks pg_monitor.
func TestNothingIsPublishedWhileItsCommitWaitsForAStandby(t *testing.T) {
	testkit.RealClock(t, "the bridge reads the setting again, and reports its wait")
	for name, write := range map[string]string{"outbox": insert, "table": "INSERT INTO piers VALUES (1, 'a')"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{
				Postgres: []testkit.PGOption{testkit.Conf("wal_sender_timeout", "6s")},
				Config:   env.Config + "tables: [{table: public.piers, columns: [name]}]\n",
				Setup:    "CREATE TABLE piers (id int PRIMARY KEY, name text)",
			})
			bridge := s.Start(t)
			testkit.Eventually(t, timeout, func() bool {
				return bridge.Metric(t, "tidegate_table_state", `table="public.piers"`, `state="streaming"`) == 1
			}, "the table's snapshot is complete")
			stored := func() uint64 { n, _ := s.Stored(); return n }
			before := stored()
			const walsenders = "SELECT concat(max(active_pid)) FROM pg_replication_slots"
			walsender := testkit.Value[string](t, s.URL, walsenders)

			testkit.SynchronousStandby(t, s.URL, "gone")
			named := time.Now()
			testkit.Eventually(t, timeout, func() bool { return time.Since(named) > 2*time.Second }, "the allowance for a new setting has passed")
			returned := make(chan error, 1)
			conn := testkit.Connect(t, s.URL)
			go func() {
				_, err := conn.Exec(context.Background(), "SET synchronous_commit = on; "+write)
				returned <- err
			}()
			says := func(text string) bool {
				if stored() != before {
					t.Fatal("an event is published while its commit waits")
				}
				_, status := bridge.Get(t, "/status")
				return strings.Contains(status, text)
			}
			testkit.Eventually(t, timeout, func() bool { return says("waits for a synchronous standby") }, "the bridge says why it waits")
			const reported = "SELECT concat(max(reply_time)) FROM pg_stat_replication"
			last := testkit.Value[string](t, s.URL, reported)
			testkit.Eventually(t, timeout, func() bool { return testkit.Value[string](t, s.URL, reported) != last }, "the bridge sends a status update")
			if now := testkit.Value[string](t, s.URL, walsenders); now != walsender {
				t.Errorf("walsender %q has replaced %s", now, walsender)
			}

			// Now the commit would wait for the bridge, and the bridge for the commit.
			testkit.SynchronousStandby(t, s.URL, "*")
			testkit.Eventually(t, timeout, func() bool {
				return says("synchronous_standby_names") && testkit.Value[string](t, s.URL, walsenders) == ""
			}, "the bridge disconnects")

			testkit.SynchronousStandby(t, s.URL, "")
			if err := <-returned; err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, timeout, func() bool { return stored() == before+1 }, "the event is published")
		})
	}
}
