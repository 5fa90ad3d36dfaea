package poller_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestReleasedRowsAreNoInterruptedBatch(t *testing.T) {
	testkit.Long(t)
	for _, order := range []string{"seq", "at"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			config := mappedConfig("columns: {aggregate_type: key}, order_by: "+order+", "+byState, "") // one partition
			e := newParkingEnv(t)
			testkit.Exec(t, e.URL, mappedTable+"; ALTER TABLE outbox ADD seq serial, ALTER at SET DEFAULT clock_timestamp();"+
				mappedRows("a", 1, 1, 1)+mappedRows("a", 2, 2, 2000)+mappedRows("a", 3, 5, 1)+mappedRows("b", 6, 6, 2000)+mappedRows("b", 7, 9, 1))
			e.grant(config)
			first := e.start(config)
			testkit.Eventually(t, time.Minute, func() bool { return len(e.Rows()) == 2 }, "two rows are parked")
			e.RequestAndWait(parking.Discard, "6")
			e.wantPending(4) // else the next row could share a batch with those that the discard has released
			testkit.Exec(t, e.URL, mappedRows("c", 10, 10, 1))
			e.wantPending(4)
			noError(t, first.stop())
			e.SetMaxMsgSize(-1)
			second := e.start(config)
			e.RequestAndWait(parking.Retry, "2")
			e.wantPending(0)
			e.WantEvents("all", "1 7 8 9 10 2 3 4 5")
			if first.log.has("interrupted batch") || second.log.has("interrupted batch") {
				t.Error("the stream was read")
			}
		})
	}
}

// The stream has room only for left, and is then too strict for the event.
func TestRefusedRetryDoesNotRepeatLeft(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newSameRowsEnv(t, "mark")
	e.NATS.Stream(t, jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>", "mapped.>", "geo.>"}, MaxMsgs: 1, Discard: jetstream.DiscardNew, Duplicates: 100 * time.Millisecond,
	})
	const insert = "INSERT INTO feature_outbox (feature_id, feature_version, event_type, previous_place) "
	testkit.Exec(t, e.URL, "INSERT INTO features (id, version, geom) OVERRIDING SYSTEM VALUE VALUES (1, 2, ST_Point(10, 50, 4326));"+
		insert+"VALUES (1, 2, repeat('x', 2000), '{4326,1,2,1,2,1,2}')")
	e.run()
	isParked := func(r *parking.Row) bool { return r.State == parking.Parked }
	retry := func(limit int32) {
		e.editStream(func(c *jetstream.StreamConfig) { c.MaxMsgSize = limit })
		env.RequestParked(t, e.NATS.URL(), "app", parking.Retry, isParked)
	}
	wantPending := func(n int) {
		e.wantUnmarked("feature_outbox", n)
	}
	e.wantMessages(1)
	e.editStream(func(c *jetstream.StreamConfig) { c.MaxMsgs, c.MaxMsgSize = -1, 4000 })
	testkit.Eventually(t, time.Minute, func() bool { return len(env.Parked(t, e.NATS.URL(), "app")) == 1 }, "the row is parked")
	retry(4000)
	const later = 3 // batches of the same partition, which replace its batch record
	for version := range later {
		testkit.Exec(t, e.URL, insert+fmt.Sprintf(`SELECT min(n), %d, 'deleted', NULL FROM generate_series(2, 2000) n
			WHERE hashtextextended(n::text, 0) & 63 = hashtextextended('1', 0) & 63`, version+1))
		wantPending(1)
	}
	e.waitForDuplicateWindow()
	retry(-1)
	wantPending(0)
	e.wantMessages(2 + later)
}
