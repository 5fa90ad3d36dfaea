package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// The rows arrive while earlier ones leave the bucket over a slow link.
func TestRowsThatArriveDuringAReleaseKeepTheirOrder(t *testing.T) {
	simulate(t, func(w *world) {
		w.delay = 50 * time.Millisecond
		w.start(nil)
		w.insert("a", large, small, small, small, large, small, small, small)
		w.await(w.isConfirmed, w.states)

		// This release ends at a parked row.
		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.insert("a", small)
		w.wantStates("discarded 1, parked 5, waiting 6, waiting 7, waiting 8, waiting 9")

		// This one empties the queue, and a new row begins another.
		w.wantAnswer(w.request(parking.Discard, 5), "")
		w.insert("a", small, large, small)
		w.wantStates("discarded 1, discarded 5, parked 11, waiting 12")
		w.wantEvents("a", "2* 3* 4* 6* 7* 8* 9* 10")
	})
}

func TestAMarkerWaitsForEveryParkedAggregateOfItsTableOnly(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.commit(&row{table: piers, aggregate: "a", size: large})
		w.wantStates("parked 1")
		w.commit(&row{table: piers, aggregate: "b", size: large}, &row{table: piers})
		w.commit(&row{table: piers, aggregate: "c", size: large}, &row{table: piers, aggregate: "c"}, &row{table: piers, aggregate: "d"})
		w.commit(&row{table: piers}, &row{table: piers, aggregate: "d"})
		w.await(w.isConfirmed, w.states)
		w.stop()
		w.start(nil)

		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.commit(&row{table: buoys, aggregate: "b"}, &row{table: buoys})
		w.await(w.isConfirmed, w.states)
		w.wantEvents("", "10")

		// Row 4 cannot be published. It holds up its aggregate and the second marker.
		w.wantAnswer(w.request(parking.Discard, 2), "")
		w.wantStates("discarded 1, discarded 2, parked 4, waiting 5, waiting 7, waiting 8")
		w.wantEvents("d", "6*")

		w.stop()
		w.setLimit(2 * large)
		w.start(nil)
		w.wantAnswer(w.request(parking.Retry, 4), "")
		w.wantNothingParked()
	})
}

func TestARequestAboutAnOlderStateOfARowIsRefused(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large, small)
		w.wantStates("parked 1, waiting 2")
		seen := w.entries()
		askAsSeen := func(action parking.Action) *parking.Asked {
			asked, err := w.ask(action, seen...)
			w.must(err)
			return asked
		}

		w.wantAnswer(w.request(parking.Retry, 1), tooLarge)
		w.wantAnswer(askAsSeen(parking.Retry), parking.RefusedChanged, behind)

		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.wantStates("discarded 1")
		w.wantAnswer(askAsSeen(parking.Retry), "discarded already", "")
		w.wantAnswer(askAsSeen(parking.Discard), "", "released already")
		w.wantNothingParked()
	})
}

func TestChangesWaitForRoomToParkAlsoAfterARestart(t *testing.T) {
	simulate(t, func(w *world) {
		w.config.Park.MaxRows = 2
		w.start(nil)
		w.insert("a", large, small)
		w.await(w.isConfirmed, w.states)
		w.stop()
		w.start(nil)
		isReported := func() bool { return w.bridge.resources.Health.Reported(health.ProblemParking) }

		w.commit(&row{table: piers, aggregate: "b", size: large}, &row{table: piers, aggregate: "b"})
		w.await(isReported, w.states)
		w.wantStates("parked 1, waiting 2")

		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.wantStates("discarded 1, parked 3, waiting 4")
		w.await(func() bool { return !isReported() }, w.states)
	})
}

func TestTheCheckpointCountsTheParkedRowsOfAllQueues(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large, small)
		w.commit(&row{table: piers, aggregate: "a", size: large}, &row{table: piers})
		w.await(w.isConfirmed, w.states)

		cp, err := w.operator.ReadCheckpoint(w.t.Context(), "app")
		w.must(err)
		if cp.Parked.Rows != 4 {
			w.t.Errorf("the checkpoint counts %d of 4 rows", cp.Parked.Rows)
		}
	})
}

func TestATruncationThatWasDiscardedJustBeforeACrashAsksForACopy(t *testing.T) {
	simulate(t, func(w *world) {
		w.crashBeforeACheckpoint(func() {
			w.commit(&row{table: piers, aggregate: "a", size: large}, &row{table: piers})
			w.wantAnswer(w.request(parking.Discard, 3), "")
		})

		ledger := w.ledger()
		if ledger.Tables["public.piers"].Wanted == "" || ledger.Tables["public.buoys"].Wanted != "" {
			w.t.Errorf("want a copy of piers only: %s", ledger.Encode())
		}
	})
}

func TestAnUnreadableOutboxWaitsAsAWholeAndAlone(t *testing.T) {
	simulate(t, func(w *world) {
		w.addSecondStream()
		w.start(nil)
		altered := *outbox
		altered.Columns = slices.Concat(columnsOf("former_id"), outbox.Columns[1:])
		w.commit(&row{table: &altered, aggregate: "a"})
		w.insert("b", large, small)
		w.insert("c", small)
		w.commit(&row{table: notes, aggregate: "b"})
		w.wantEvents("b", "5")
		w.wantStates("parked 1, parked 2, waiting 3, waiting 4")

		// A fault of one row then holds up only its aggregate.
		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.wantAnswer(w.request(parking.Retry, 2), tooLarge)
		w.wantStates("discarded 1, parked 2, waiting 3")
		w.wantEvents("c", "4*")
	})
}
