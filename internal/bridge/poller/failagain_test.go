package poller_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The row is parked for its size. Its retry meets a full stream, and then another limit.
func TestRetriedRowStaysInItsTableThroughOtherFailures(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 2000)
	e.Insert("a", 3, 10)
	b := e.start(pollConfig + "poll: {max_delay: 100ms}\n")
	e.WantStates("parked 2")
	e.wantUnpublished("2 3")

	full := jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgs: 1, Duplicates: 100 * time.Millisecond, Discard: jetstream.DiscardNew}
	if _, err := e.JS.UpdateStream(t.Context(), full); err != nil {
		t.Fatal(err)
	}
	e.Request(parking.Retry, func(*parking.Row) bool { return true })
	testkit.Eventually(t, 20*time.Second, func() bool {
		return strings.Contains(fmt.Sprint(b.Resources.Health.Readiness().Problems), "stream_full")
	}, "the retry meets the full stream")
	e.WantStates("waiting 2")
	e.wantUnpublished("2 3")

	e.SetMaxMsgSize(1500)
	e.WantStates("parked 2")
	if reason := e.Rows()[0].Reason; strings.Contains(reason, "the limit is 1000") {
		t.Errorf("the row still has the reason of its first failure: %s", reason)
	}
	e.wantUnpublished("2 3")
	e.WantEvents("a", "1")
}

// The limit falls while the retry is on its way, so the stream refuses a message that has passed the bridge's own check.
func TestRetriedRowThatTheStreamRefusesIsParkedAgain(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 2000)
	e.Insert("a", 2, 10)

	link := testkit.NewProxy(t, e.NATS.Address())
	link.BeforeSending(func(data []byte) {
		if bytes.Contains(data, []byte("PUB outbox.")) {
			e.SetMaxMsgSize(1500)
		}
	})
	config := e.fill(pollConfig + "poll: {max_delay: 100ms}\n")
	e.start(strings.Replace(config, e.NATS.Address(), link.Address(), 1))
	e.WantStates("parked 1")
	first := e.Rows()[0].Reason

	e.SetMaxMsgSize(5000)
	e.Request(parking.Retry, func(*parking.Row) bool { return true })
	testkit.Eventually(t, 20*time.Second, func() bool {
		row := e.Rows()[0]
		return row.State == parking.Parked && row.Reason != first
	}, "the row is parked for another reason")

	if reason := e.Rows()[0].Reason; !strings.Contains(reason, "exceeds maximum allowed") {
		t.Errorf("the reason is not the stream's answer: %s", reason)
	}
	e.wantUnpublished("1 2")
	e.WantEvents("a", "")
}
