package poller_test

import (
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
