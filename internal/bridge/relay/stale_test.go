package relay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// The replication connection breaks without notice, and the server would keep the old walsender for 60 s.
func TestHalfOpenReplicationConnectionReleasesTheSlot(t *testing.T) {
	testkit.RealClock(t, "the timeout of a silent connection")
	t.Parallel()
	url := testkit.Postgres(t).PlainDatabase(t) // its own, because the test bounds seconds
	nats := testkit.NATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	slot := "of_" + url[strings.LastIndexByte(url, '/')+1:strings.IndexByte(url, '?')]
	cfg := inprocess.Load(t, inprocess.Config+"slot: {name: "+slot+"}\n", map[string]string{"PG": url, "NATS": nats.URL()})
	proxy, through := testkit.ProxyURL(t, url+"&options=-c%20wal_sender_timeout%3D60s")
	cfg.Postgres.ReplicationURL = through
	s := &inprocess.System{URL: url, NATS: nats, JS: nats.JetStream(t), Slot: slot, Config: cfg, Bridge: inprocess.Start(t, cfg)}
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	s.Insert(t, 1, 10)
	s.WaitConfirmed(t)
	holder := func() int {
		return testkit.Value[int](t, url, "SELECT coalesce(max(active_pid), 0)::int FROM pg_replication_slots WHERE slot_name = '"+slot+"'")
	}
	stale := holder()
	proxy.Swallow()
	proxy.Heal()
	s.Insert(t, 11, 20)
	const found = 16 * time.Second // by then the bridge has closed a connection without traffic
	testkit.Eventually(t, found+10*time.Second, func() bool { return len(s.StoredCounts(t)) == 20 }, "the bridge continues")
	if now := holder(); now == stale || now == 0 {
		t.Errorf("the slot is used by pid %d, before by pid %d", now, stale)
	}
	for n, times := range s.StoredCounts(t) {
		if times != 1 {
			t.Errorf("row %d is stored %d times", n, times)
		}
	}
	if err := s.Bridge.End(t); err != nil {
		t.Fatal(err)
	}
}
