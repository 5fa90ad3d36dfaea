package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// A row is parked for its size. When that is cured, its retry meets another failure, which ends by itself.
func TestRetryOutlastsAFailureOfAnotherKind(t *testing.T) {
	blowAt := func(prefix string) func(*world) {
		return func(w *world) {
			w.bridge.change(func() { w.bridge.fuse = func(subject string) bool { return strings.HasPrefix(subject, prefix) } })
		}
	}
	heal := func(w *world) {
		w.await(w.bridge.isBlown, func() string { return "the retry does not reach the failure" })
		w.bridge.heal()
	}
	failures := []struct {
		name       string
		begin, end func(*world)
	}{
		{"the row cannot be read", func(w *world) {
			key := parking.BucketKey("app", w.entries()[0].Name)
			w.bridge.change(func() { w.bridge.blowsAt = []byte(key) })
		}, heal},
		{"its message is lost on the way", blowAt("outbox."), heal},
		{"its release cannot be recorded", blowAt("$KV.tidegate_parked.row."), heal},
		{"the stream is full", func(w *world) {
			w.alter("OUTBOX", func(c *jetstream.StreamConfig, s jetstream.StreamState) { c.MaxMsgs = int64(s.Msgs) })
		}, func(w *world) {
			w.alter("OUTBOX", func(c *jetstream.StreamConfig, _ jetstream.StreamState) { c.MaxMsgs = -1 })
		}},
	}
	simulate(t, func(w *world) {
		w.start(nil)
		for i, failure := range failures {
			aggregate, size := fmt.Sprint("a", i), (2*i+1)*large
			w.insert(aggregate, size, small)
			first, second := w.rows-1, w.rows
			parked := fmt.Sprintf("parked %d, waiting %d", first, second)
			w.wantStates(parked)
			w.await(w.isConfirmed, w.states)
			w.setLimit(int32(size + large))

			w.note("%s", failure.name)
			failure.begin(w)
			asked := w.request(parking.Retry, first)
			time.Sleep(2 * duplicateWindow)
			w.wantStates(parked)
			failure.end(w)

			w.wantAnswer(asked)
			w.wantEvents(aggregate, fmt.Sprintf("%d* %d*", first, second))
			w.wantNothingParked()
		}
	})
}
