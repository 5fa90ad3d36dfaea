package start_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

var onlyOrders = strings.Replace(inprocess.Config, "stream: OUTBOX}]", "stream: OUTBOX, only: {aggregate_type: [order]}}]", 1)

// storedRecord returns the value of a key in the bucket of parked rows, or "".
func storedRecord(t *testing.T, js jetstream.JetStream, key string) string {
	t.Helper()
	bucket, err := js.Stream(t.Context(), publish.ParkedStream)
	if err != nil {
		t.Fatal(err)
	}
	m, err := bucket.GetLastMsgForSubject(t.Context(), "$KV."+publish.ParkedBucket+"."+key)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return ""
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(m.Data)
}

func TestInstanceThatLosesTheSlotRecordsNothing(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: onlyOrders, Setup: "CREATE TABLE second (LIKE outbox INCLUDING ALL, sent_at timestamptz)"})
	first := s.Start(t)
	first.WaitLog(t, time.Minute, "initial copy complete")
	env.Stop(t, first)
	wider := strings.NewReplacer(
		"[order]", "[order, cart]",
		"streams: [", "streams: [{name: SECOND}, ",
		"outboxes: [", "outboxes: [{table: public.second, stream: SECOND, subject: 'second.{aggregate_id}', published: {column: sent_at}}, ",
	).Replace(onlyOrders)
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate ADD TABLE second")

	disableStartLock(t, s.URL)
	var foundFree atomic.Bool
	taken := make(chan struct{})
	loser := inprocess.StartWithLogHook(t, inprocess.Load(t, wider, map[string]string{"PG": s.URL, "NATS": s.Admin}), func(message string) {
		if message == "stream created" {
			foundFree.Store(true)
			<-taken
		}
	})
	testkit.Eventually(t, time.Minute, foundFree.Load, "the new instance has found the slot free")
	winner := s.Start(t)
	close(taken)
	testkit.Eventually(t, time.Minute, loser.StandsBy, "the new instance stands by")

	boundary := parking.BoundaryKey("app", "public.outbox")
	added := []string{parking.BoundaryKey("app", "public.second"), parking.IDsKey("app", "public.second"), parking.TakeoverKey("app", "public.second")}
	if record := storedRecord(t, s.JS, boundary); strings.Contains(record, "cart") {
		t.Errorf("the boundary has the filter of the standby: %s", record)
	}
	for _, key := range added {
		if record := storedRecord(t, s.JS, key); record != "" {
			t.Errorf("the standby has written %s: %s", key, record)
		}
	}

	env.Stop(t, winner)
	for _, key := range added {
		testkit.Eventually(t, time.Minute, func() bool { return storedRecord(t, s.JS, key) != "" }, "the takeover writes %s", key)
	}
	loser.Stop(t)
}

// A first start without the start lock writes its selection before it tries to get the slot.
func TestActiveBridgeRestoresItsSelection(t *testing.T) {
	t.Parallel()
	const own = `["order"]`
	for name, other := range map[string]string{"wider": `["order","cart"]`, "disjoint": `["cart"]`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Config: onlyOrders})
			s.Start(t)
			key := parking.BoundaryKey("app", "public.outbox")
			overwritten := strings.Replace(storedRecord(t, s.JS, key), own, other, 1)
			if _, err := s.JS.Publish(t.Context(), "$KV."+publish.ParkedBucket+"."+key, []byte(overwritten)); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, 20*time.Second, func() bool { return strings.Contains(storedRecord(t, s.JS, key), own) }, "the boundary has the bridge's own filter")
		})
	}
}
