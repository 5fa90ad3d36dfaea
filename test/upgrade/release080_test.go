package upgrade_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These tests open what release 0.8.0 has added to format 3. record080_test.go writes the fixtures.
// The SQL and the configuration in this file belong to them, and must not change without them.

const (
	replayConfig    = "slot: {on_lost: replay, verify_interval: 1s}\noutboxes: [{table: public.serial_outbox, order_by: id}]\n"
	addWaitsFor     = "ALTER TABLE tidegate_inbox.reader ADD waits_for jsonb"
	eventTypeHeader = "Tidegate-Event-Type"
)

// The release has published the gap of a lost slot, and was killed before it had compared the older rows. One of those has no message.
func TestReplayOfRelease080IsFinished(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "wal", replayConfig)
	s.exec(serialTable)
	f := s.restoreStreams("replayed")
	s.restoreRows(f)
	s.exec(`INSERT INTO serial_outbox (id, aggregate_type, aggregate_id, event_type, payload, created_at)
		SELECT 2, 'order', '1', 'older', '{}', min(created_at) FROM serial_outbox`)
	s.advanceTo(laterXID)
	s.replaceSlot(f, serialPublication)
	s.setOwnerSeen("wal", longAgo)
	s.awaitDuplicateWindow()

	s.start(testkit.Binary(t), "run")
	testkit.Eventually(t, timeout, func() bool { return len(s.entry(gapRecord).Data) == 0 }, "the gap is closed")
	s.awaitEventTypes("1", "before last gap older")
}

func TestDeliveryOfRelease080Continues(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "poll", fixtureConfig)
	schema, err := os.ReadFile("../../inbox/testdata/format3.sql")
	must(t, err)
	s.exec(string(schema) + addWaitsFor)
	s.restoreRows(s.restoreStreams("delivery"))
	// On every clock, the lease must have just been offered, and the waiting event must be due.
	s.exec(`SELECT setval('tidegate_inbox.parked_id_seq', max(id)) FROM tidegate_inbox.parked;
		UPDATE tidegate_inbox.reader SET beat = now() + interval '24 hours';
		UPDATE tidegate_inbox.parked SET retry_at = now() WHERE retry_at > 'epoch'`)
	s.checkDeliveryContinues(testkit.Binary(t))
}

func (s *system) deliver(p *testkit.Program, to string, flags ...string) *testkit.Process {
	s.Helper()
	return s.start(p, append([]string{"deliver", "shipping", "--to", to}, flags...)...)
}

// checkDeliveryContinues follows interruptDelivery. A program must send each unfinished event once, in the order of its aggregate.
func (s *system) checkDeliveryContinues(p *testkit.Program) {
	s.Helper()
	var mu sync.Mutex
	var got []string
	app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if r.Method == http.MethodPost {
			got = append(got, r.Header.Get(eventTypeHeader))
		}
	}))
	s.Cleanup(app.Close)

	s.deliver(p, app.URL)
	const finished = "SELECT seq = 4 AND NOT EXISTS (SELECT FROM tidegate_inbox.parked) FROM tidegate_inbox.reader"
	testkit.Eventually(s, timeout, func() bool { return testkit.Value[bool](s, s.url, finished) }, "all events are finished")

	mu.Lock()
	defer mu.Unlock()
	orders := []string{"other parked behind", "parked other behind", "parked behind other"}
	if !slices.Contains(orders, strings.Join(got, " ")) {
		s.Errorf("the application got %q, want one of %q", got, orders)
	}
}
