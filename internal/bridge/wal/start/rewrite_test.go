package start_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

const numberedColumns = `(id int PRIMARY KEY, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '1', event_type text DEFAULT 'made',
	payload jsonb, created_at timestamptz DEFAULT now())`

func TestOlderRowsOfATableThatIsRewrittenAfterTheSnapshotArePublished(t *testing.T) {
	testkit.Heavy(t)
	for name, replays := range map[string]bool{"first start": false, "replay": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{
				Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "32MB")},
				Setup:    "DROP TABLE outbox; CREATE TABLE outbox " + numberedColumns,
				Config:   inprocess.Config + "slot: {snapshot: publish, on_lost: replay}\n",
			})
			testkit.Exec(t, s.URL, "INSERT INTO outbox VALUES (1)")
			if replays {
				first := s.Start(t)
				first.WaitLog(t, time.Minute, "initial copy complete")
				env.Stop(t, first)
				s.LoseSlot(t)
			}
			testkit.Exec(t, s.URL, "INSERT INTO outbox VALUES (2), (3)")
			b, resume := inprocess.StartPaused(t, inprocess.Load(t, s.Config, nil), "created the slot")
			testkit.Exec(t, s.URL, "ALTER TABLE outbox ALTER id TYPE bigint; INSERT INTO outbox VALUES (4)")
			resume()
			testkit.Eventually(t, time.Minute, func() bool { return b.Ended() || slices.Contains(storedIDs(t, s.JS, "outbox.order.1"), "4") }, "the new row is stored")
			b.Stop(t)
			if got := storedIDs(t, s.JS, "outbox.order.1"); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
				t.Errorf("the rows %v are stored, want 1 to 4", got)
			}
		})
	}
}

func TestInitialCopyUnlocksATableThatItHasRead(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: inprocess.Config})
	b, resume := inprocess.StartPaused(t, inprocess.Load(t, s.Config, nil), "initial copy: all rows read")
	testkit.Exec(t, s.URL, "SET lock_timeout = '20s'; ALTER TABLE outbox ADD note text")
	resume()
	b.Stop(t)
}

func TestPartitionThatIsAttachedAfterTheSnapshotIsReported(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: inprocess.Config, Setup: "DROP TABLE outbox; CREATE TABLE outbox " + numberedColumns + " PARTITION BY RANGE (id)"})
	b, resume := inprocess.StartPaused(t, inprocess.Load(t, s.Config, nil), "created the slot")
	testkit.Exec(t, s.URL, "CREATE TABLE part (LIKE outbox INCLUDING ALL); INSERT INTO part VALUES (1); ALTER TABLE outbox ATTACH PARTITION part DEFAULT")
	resume()
	s.AwaitConfirmed(t, time.Minute)
	b.Stop(t)
	_, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"status", "--json", "--bridge", "127.0.0.1:1"}, Config: s.Config})
	if !strings.Contains(out, "1 row of public.outbox is not published") {
		t.Errorf("the status does not count the row:\n%s", out)
	}
}
