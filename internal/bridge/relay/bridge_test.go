package relay_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestCommittedRowsReachTheStream(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	nats := testkit.NATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	cfg := inprocess.Load(t, inprocess.Config, map[string]string{"PG": url, "NATS": nats.URL()})
	b := inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool {
		return testkit.Value[int](t, url, "SELECT count(*)::int FROM pg_replication_slots WHERE active AND confirmed_flush_lsn IS NOT NULL AND slot_name='tidegate'") == 1
	}, "the slot is active")
	testkit.Exec(t, url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', 'o'||(i%10), 'placed', jsonb_build_object('n', i) FROM generate_series(1,1000) i")
	js := nats.JetStream(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 1000 }, "all rows are stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}
