package sim

import (
	"math"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// awhile is longer than any interval of the bridge.
const awhile = 30 * time.Second

func (w *world) wantUnconfirmed(because string) {
	w.t.Helper()
	time.Sleep(awhile)
	if w.isConfirmed() {
		w.t.Fatalf("everything is confirmed although %s", because)
	}
}

// startAndPublish starts a bridge, and lets it publish and confirm row 1.
func (w *world) startAndPublish() {
	w.start(nil)
	w.insert("a", small)
	w.await(w.isConfirmed, w.states)
}

// refuseCheckpoints makes their bucket refuse every write, or accept them again.
func (w *world) refuseCheckpoints(refuse bool) {
	w.alter("KV_"+publish.Bucket, func(c *jetstream.StreamConfig, _ jetstream.StreamState) {
		c.MaxMsgsPerSubject, c.Discard, c.DiscardNewPerSubject = 1, jetstream.DiscardNew, refuse
	})
}

// wantExit lets a bridge run, and returns the error with which it must end.
func (w *world) wantExit(run func()) error {
	w.t.Helper()
	w.exits = make(chan error, 1)
	run()
	select {
	case err := <-w.exits:
		return err
	case <-time.After(awhile):
		w.t.Fatal("the bridge goes on")
		return nil
	}
}

func TestNothingIsConfirmedBeyondTheLastDriftCheck(t *testing.T) {
	simulate(t, func(w *world) {
		w.checked.Store(uint64(endOf(0)))
		w.startAndPublish()
		w.insert("a", small)
		w.wantEvents("a", "1 2")
		w.wantUnconfirmed("no drift check covers the second row")
		w.checked.Store(math.MaxUint64)
		w.wantNothingParked()
	})
}

func TestNothingIsConfirmedWhileTheCheckpointCannotBeWritten(t *testing.T) {
	simulate(t, func(w *world) {
		w.startAndPublish()
		w.refuseCheckpoints(true)
		w.insert("a", small)
		w.wantEvents("a", "1 2")
		w.wantUnconfirmed("the bucket takes no checkpoint")
	})
}

// The purge comes between the acknowledgement and the checkpoint, at each moment between two periodic checks.
func TestARowThatTheStreamHasJustLostIsNotConfirmed(t *testing.T) {
	for _, pause := range []time.Duration{0, 500 * time.Millisecond, time.Second, 1500 * time.Millisecond} {
		simulate(t, func(w *world) {
			w.startAndPublish()
			time.Sleep(pause)
			w.insert("a", small) // its checkpoint delays the next one
			time.Sleep(20 * time.Millisecond)
			err := w.wantExit(func() {
				w.insert("a", small)
				time.Sleep(20 * time.Millisecond)
				w.must(w.stream.Purge(w.t.Context()))
			})
			if !publish.IsLoss(err) || w.isConfirmed() {
				w.t.Errorf("the bridge ends with %v; the lost row is confirmed: %v", err, w.isConfirmed())
			}
		})
	}
}

// No older message shows the purge, and a later row of the aggregate makes the lost one look expired.
func TestAPurgeOfAQuietStreamIsNoticedAndRemembered(t *testing.T) {
	const maxAge = 10 * time.Second
	for _, disconnects := range []bool{false, true} {
		simulate(t, func(w *world) {
			w.alter("OUTBOX", func(c *jetstream.StreamConfig, _ jetstream.StreamState) { c.MaxAge = maxAge })
			w.startAndPublish()
			time.Sleep(2 * maxAge)

			err := w.wantExit(func() {
				w.insert("a", small) // its checkpoint delays the next one
				time.Sleep(20 * time.Millisecond)
				w.insert("a", small)
				time.Sleep(20 * time.Millisecond)
				w.must(w.stream.Purge(w.t.Context()))
				w.insert("a", small)
				if disconnects { // then only the last checkpoint of the session finds the purge
					time.Sleep(20 * time.Millisecond)
					w.wal.disconnect(0)
				}
			})
			if !publish.IsLoss(err) || w.isConfirmed() {
				w.t.Errorf("the bridge ends with %v; the lost row is confirmed: %v", err, w.isConfirmed())
			}

			w.kill()
			if err := w.wantExit(func() { w.start(nil) }); !publish.IsLoss(err) {
				w.t.Errorf("the next bridge ends with %v", err)
			}
		})
	}
}

func TestAStartNoticesWhatWasLostMeanwhile(t *testing.T) {
	purge := func(w *world, stream string, options ...jetstream.StreamPurgeOpt) {
		s, err := w.operator.JetStream().Stream(w.t.Context(), stream)
		w.must(err)
		w.must(s.Purge(w.t.Context(), options...))
	}
	for name, c := range map[string]struct {
		lose     func(*world)
		explains func(error) bool
	}{
		"messages": {func(w *world) {
			purge(w, "OUTBOX")
			_, err := w.operator.JetStream().Publish(w.t.Context(), "outbox.of.another", nil) // only the fingerprint shows the purge now
			w.must(err)
		}, publish.IsLoss},
		"a parked row": {func(w *world) {
			purge(w, publish.ParkedStream, jetstream.WithPurgeSubject("$KV."+publish.ParkedBucket+"."+parking.BucketKey("app", w.entries()[0].Name)))
		}, publish.IsLoss},
		"transactions of the database": {
			func(w *world) { w.wal.transactions, w.wal.confirmed = nil, endOf(-1) },
			func(err error) bool { return exitcode.Code(errorpolicy.ToExit(err)) == exitcode.Drift },
		},
		"the WAL of a row": {
			func(w *world) { w.insert("a", small); w.wal.confirmed = endOf(3) },
			func(err error) bool { return exitcode.Code(err) == exitcode.NATS },
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.startAndPublish()
				w.insert("b", large, small)
				w.await(w.isConfirmed, w.states)
				time.Sleep(awhile)
				w.stop()
				c.lose(w)
				if err := w.wantExit(func() { w.start(nil) }); !c.explains(err) {
					w.t.Errorf("the bridge ends with %v", err)
				}
			})
		})
	}
}

// crashBeforeACheckpoint lets the bridge work without a checkpoint, kills it, and starts another after the duplicate window.
func (w *world) crashBeforeACheckpoint(work func()) {
	w.startAndPublish()
	w.refuseCheckpoints(true)
	work()
	w.kill()
	w.refuseCheckpoints(false)
	time.Sleep(2 * duplicateWindow)
	w.start(nil)
	w.await(w.isConfirmed, w.states)
}

func TestADiscardedRowThatTheSlotSendsAgainStaysDiscarded(t *testing.T) {
	simulate(t, func(w *world) {
		w.crashBeforeACheckpoint(func() {
			w.insert("b", large, large)
			w.request(parking.Discard, 2, 3)
			w.wantStates("discarded 2, discarded 3")
			w.setLimit(2 * large)
		})
		w.wantNothingParked()
	})
}

func TestARowThatTheStreamHasReplacedIsNotSentAgain(t *testing.T) {
	simulate(t, func(w *world) {
		w.alter("OUTBOX", func(c *jetstream.StreamConfig, _ jetstream.StreamState) { c.MaxMsgsPerSubject = 1 })
		w.crashBeforeACheckpoint(func() {
			w.insert("b", small)
			w.wantEvents("b", "2")
			w.insert("b", small)
			w.wantEvents("b", "2 3")
		})
		w.wantEvents("b", "2 3")
	})
}

func TestNoRowOvertakesOneThatWaitsForRoomToPark(t *testing.T) {
	simulate(t, func(w *world) {
		w.config.Park.MaxRows = 1
		w.start(nil)
		w.insert("a", large)
		w.insert("b", large, small)
		w.wantUnconfirmed("a row is neither stored nor parked")
		w.wantEvents("b", "")
	})
}

// The stream has the message of row 2, and the bridge has only the acknowledgement of a later one.
func TestARowInFlightIsStoredOnceAfterALongOutage(t *testing.T) {
	simulate(t, func(w *world) {
		w.startAndPublish()
		w.bridge.change(func() { w.bridge.deaf = true })
		w.insert("a", small)
		w.wantEvents("a", "1 2")
		w.bridge.change(func() { w.bridge.deaf = false })
		w.insert("b", small)
		w.wantEvents("b", "3")
		w.bridge.cut()
		time.Sleep(2 * duplicateWindow)
		w.bridge.heal()
		w.wantNothingParked()
	})
}

func TestAMarkerWaitsForTheEarlierChangesOfItsTable(t *testing.T) {
	simulate(t, func(w *world) {
		w.config.Publish.MaxInFlight = 2
		w.start(nil)
		w.commit(&row{table: piers, aggregate: "a"}, &row{table: piers, aggregate: "a"}, &row{table: piers, aggregate: "a"}, &row{table: piers})
		w.wantNothingParked()
	})
}
