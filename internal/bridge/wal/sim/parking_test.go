package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// events returns the numbers of an aggregate's stored rows. A '*' marks one that was parked before.
func (w *world) events(aggregate string) string {
	var numbers []string
	for _, m := range w.stored() {
		if m.aggregate == aggregate {
			numbers = append(numbers, fmt.Sprint(m.number)+strings.Replace(m.late, event.LateParked, "*", 1))
		}
	}
	return strings.Join(numbers, " ")
}

func (w *world) wantEvents(aggregate, want string) {
	w.t.Helper()
	w.await(func() bool { return w.events(aggregate) == want }, func() string { return fmt.Sprintf("events %q, want %q", w.events(aggregate), want) })
}

func (w *world) wantStates(want string) {
	w.t.Helper()
	w.await(func() bool { return w.states() == want }, func() string { return fmt.Sprintf("states %q, want %q", w.states(), want) })
}

// request writes a request for the rows with these numbers, once they are in the bucket.
func (w *world) request(action parking.Action, numbers ...int) *parking.Asked {
	w.t.Helper()
	var entries []entry
	w.await(func() bool {
		entries = slices.DeleteFunc(w.entries(), func(e entry) bool { return !slices.Contains(numbers, e.row.number) })
		return len(entries) == len(numbers)
	}, w.states)
	asked, err := w.ask(action, entries...)
	w.must(err)
	return asked
}

// wantAnswer waits for the answer to a request. For each of its rows, refusals has a part of the reason, or "" if it must succeed.
func (w *world) wantAnswer(asked *parking.Asked, refusals ...string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	w.must(asked.Wait(ctx, nil))
	for i, want := range refusals {
		if got := asked.Refused[i]; (got == "") != (want == "") || !strings.Contains(got, want) {
			w.t.Errorf("row %d of the request is refused with %q, want %q", i, got, want)
		}
	}
}

func (w *world) wantNothingParked() {
	w.t.Helper()
	w.awaitEnd(func(entry) {})
}

// keepInserting commits a row of aggregate "a" every 5 ms until a condition holds.
func (w *world) keepInserting(until func() bool) {
	w.t.Helper()
	for n := 0; n%10 > 0 || !until(); n++ {
		if n == 1000 {
			w.t.Fatal("no progress while rows keep coming")
		}
		w.insert("a", small)
		time.Sleep(5 * time.Millisecond)
	}
}

const tooLarge, behind = "the limit is 1500", "it waits behind parked row"

func TestRaisedMessageSizeLimitAppliesAtOnce(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large)
		w.wantStates("parked 1")
		w.setLimit(2 * large)
		w.wantAnswer(w.request(parking.Retry, 1), "")
		w.insert("b", large)
		w.wantEvents("a", "1*")
		w.wantEvents("b", "2")
		w.wantStates("")
	})
}

func TestRowThatStillCannotBePublishedIsParkedAgain(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large, small)
		w.wantStates("parked 1, waiting 2")
		w.wantAnswer(w.request(parking.Retry, 1), tooLarge)
		w.wantStates("parked 1, waiting 2")
		w.wantEvents("a", "")
		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.wantEvents("a", "2*")
		w.wantStates("discarded 1")
	})
}

// The bridge reads a stream's limits again only when a row exceeds the known ones. So NATS refuses a row after the limit was lowered.
func TestNewOrRetriedRowRefusedByNATSIsParked(t *testing.T) {
	simulate(t, func(w *world) {
		w.setLimit(2 * large)
		w.start(nil)
		w.insert("a", small)
		w.wantEvents("a", "1")
		w.setLimit(firstLimit)
		w.insert("a", large, small, small)
		w.wantStates("parked 2, waiting 3, waiting 4")
		w.await(w.isConfirmed, w.states)
		w.wantAnswer(w.request(parking.Retry, 2), "message size exceeds maximum")
		w.wantStates("parked 2, waiting 3, waiting 4")
		w.setLimit(2 * large)
		w.wantAnswer(w.request(parking.Retry, 2), "")
		w.insert("a", small)
		w.wantEvents("a", "1 2* 3* 4* 5")
		w.wantNothingParked()
	})
}

func TestAggregateIsReleasedWhileItsEventsKeepComing(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large)
		w.keepInserting(func() bool { return len(w.entries()) > 20 })
		w.setLimit(2 * large)
		w.request(parking.Retry, 1)
		w.keepInserting(func() bool { return strings.Contains(w.events("a"), "*") && !strings.HasSuffix(w.events("a"), "*") })
		w.wantNothingParked()
	})
}

// A row of the aggregate may be on its way to the bucket while the parked row before it is discarded. It must not stay in the bucket.
func TestDiscardReleasesWaitingRowsWhileEventsKeepComing(t *testing.T) {
	simulate(t, func(w *world) {
		w.delay = 5 * time.Millisecond
		w.start(nil)
		for range testkit.Repeats(2, 3) {
			w.insert("a", large)
			poison := w.rows
			w.request(parking.Discard, poison)
			w.keepInserting(func() bool { return strings.Contains(w.states(), fmt.Sprint("discarded ", poison)) })
		}
		w.wantNothingParked()
	})
}

// Reading all waiting rows from the bucket takes longer than one attempt may.
func TestReleaseMakesProgressOverASlowLink(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large)
		w.insert("a", slices.Repeat([]int{small}, 300)...)
		w.await(w.isConfirmed, w.states)
		w.bridge.change(func() { w.bridge.delay = 150 * time.Millisecond })
		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.await(func() bool { return w.events("a") != "" }, func() string { return "no waiting row is published" })
		w.bridge.change(func() { w.bridge.delay = 0 })
		w.wantNothingParked()
	})
}

func TestEveryRetryAndDiscardIsAnswered(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large, large, large)
		for n := range 10 {
			w.insert(fmt.Sprint("b", n), large)
		}
		w.await(w.isConfirmed, w.states)
		var atOnce []*parking.Asked
		for n := range 10 {
			atOnce = append(atOnce, w.request(parking.Discard, 4+n))
		}
		for _, asked := range atOnce {
			w.wantAnswer(asked, "")
		}
		w.wantAnswer(w.request(parking.Retry, 1, 2), tooLarge, "it")
		w.setLimit(2 * large)
		w.wantAnswer(w.request(parking.Retry, 1, 3), "", behind)
		w.wantEvents("a", "1*")
		w.wantAnswer(w.request(parking.Retry, 2, 3), "", "")
		w.wantEvents("a", "1* 2* 3*")
	})
}

// killWhenBlown kills the bridge once its fuse has blown, and lets the duplicate window pass.
func (w *world) killWhenBlown() {
	w.t.Helper()
	w.await(w.bridge.isBlown, func() string { return "the bridge does not reach the write at which it is killed" })
	w.kill()
	time.Sleep(2 * duplicateWindow)
}

func TestBridgeKilledDuringAReleasePublishesRowsOnce(t *testing.T) {
	for writes := range 6 {
		simulate(t, func(w *world) {
			w.start(nil)
			w.insert("a", small, large, small)
			w.await(w.isConfirmed, w.states)
			w.stop()
			w.setLimit(2 * large)
			w.request(parking.Retry, 2)
			w.start(afterWrites(writes))
			w.killWhenBlown()
			w.start(afterWrites(1))
			w.insert("a", small)
			w.killWhenBlown()
			w.start(nil)
			if w.wantNothingParked(); len(w.stored()) != 4 {
				w.t.Errorf("killed after %d writes: events %s", writes, w.events("a"))
			}
		})
	}
}

// Only its run tells the message of a copied row from others of the same row.
func TestBridgeKilledDuringAReleaseFindsTheMessageOfACopiedRow(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.commit(&row{table: piers, aggregate: "a", size: large, copied: true})
		w.wantStates("parked 1")
		w.stop()
		w.setLimit(2 * large)
		asked := w.request(parking.Retry, 1)
		w.start(func(subject string) bool { return strings.HasPrefix(subject, "$KV.tidegate_parked.row.") })
		w.killWhenBlown()
		w.must(asked.Withdraw(w.t.Context()))
		w.start(nil)
		if w.wantNothingParked(); len(w.stored()) != 1 {
			w.t.Errorf("%d messages", len(w.stored()))
		}
	})
}

// The stream keeps only the newest message of a subject, so it does not show that an older row was published.
func TestBridgeKilledDuringAReleaseKeepsTheNewestEvent(t *testing.T) {
	simulate(t, func(w *world) {
		w.alter("OUTBOX", func(c *jetstream.StreamConfig, _ jetstream.StreamState) { c.MaxMsgsPerSubject = 1 })
		w.start(nil)
		w.insert("a", large, small)
		w.await(w.isConfirmed, w.states)
		w.stop()
		w.setLimit(2 * large)
		w.request(parking.Retry, 1)
		w.start(func(subject string) bool { return strings.HasPrefix(subject, "$KV.tidegate_parked.row.") })
		w.killWhenBlown()
		w.wantEvents("a", "2*")
		w.start(nil)
		w.wantStates("")
		w.wantEvents("a", "2*")
	})
}

// The rows are stored in parts, which have to be removed while the session runs.
func TestBucketAtItsMaxBytesIsFreedByDiscard(t *testing.T) {
	simulate(t, func(w *world) {
		w.config.Park.MaxBytes = 2 << 20
		w.start(nil)
		for _, aggregate := range []string{"a", "b", "c"} {
			w.insert(aggregate, 900_000)
		}
		w.insert("z", small)
		time.Sleep(10 * time.Second)
		if w.wantStates("parked 1, parked 2"); !w.bridge.resources.Health.Reported(health.ProblemParking) || w.events("z") != "" {
			w.t.Error("the bridge does not report that the bucket is full, or does not wait")
		}
		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.wantStates("discarded 1, parked 2, parked 3")
		w.setLimit(1 << 20)
		w.wantAnswer(w.request(parking.Retry, 2, 3), "", "")
		w.wantEvents("c", "3*")
		w.wantEvents("z", "4")
	})
}

// Verification would otherwise call the younger row missing.
func TestForgettingRowsRecordsTheTimeOfTheYoungest(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		store := records.Of(w.bridge.resources.Source, w.operator)
		w.must(store.Under(slotlock.None).ChangeVerified(w.t.Context(), "public.outbox", func(v records.Verified) records.Verified {
			v.Earlier.At = time.Now().Add(-time.Second)
			return v
		}))
		w.insert("a", large)
		time.Sleep(time.Second)
		youngest := time.Now()
		w.insert("b", large)
		w.wantAnswer(w.request(parking.Discard, 1, 2), "", "")
		time.Sleep(awhile)
		w.wantAnswer(w.request(parking.Forget, 1, 2), "", "")
		if v, err := store.ReadVerified(w.t.Context(), "public.outbox"); err != nil || !v.Forgotten.Equal(youngest) {
			w.t.Errorf("rows are forgotten up to %v, want %v; error %v", v.Forgotten, youngest, err)
		}
	})
}
