package sim

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// editCheckpoint changes the checkpoint, as tidegate accept does.
func (w *world) editCheckpoint(edit func(*publish.Checkpoint)) {
	checkpoints, err := publish.OpenCheckpoints(w.t.Context(), w.operator, 1, jetstream.MemoryStorage)
	w.must(err)
	cp, err := checkpoints.Load(w.t.Context(), "app")
	w.must(err)
	edit(cp)
	w.must(checkpoints.Save(w.t.Context(), slotlock.None, cp))
}

// limitStream gives the stream a limit that it never reaches. A message that it lacks may then have been removed rightfully.
func (w *world) limitStream() {
	w.alter("OUTBOX", func(c *jetstream.StreamConfig, _ jetstream.StreamState) {
		c.MaxMsgs, c.Discard = 100, jetstream.DiscardOld
	})
}

func TestARowWhoseMessageWasLostIsStoredAgainAfterTheLossIsAccepted(t *testing.T) {
	for name, store := range map[string]func(*world){
		"it was published": func(w *world) { w.insert("b", small) },
		"it was released": func(w *world) {
			w.insert("b", large)
			time.Sleep(100 * time.Millisecond)
			w.setLimit(2 * large)
			w.request(parking.Retry, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.limitStream()
				w.startAndPublish()
				w.refuseCheckpoints(true)
				store(w)
				w.await(func() bool { _, err := w.stream.GetMsg(w.t.Context(), 2); return err == nil }, func() string { return "no message" })
				time.Sleep(duplicateWindow / 8)
				w.kill()
				w.refuseCheckpoints(false)
				w.must(w.stream.DeleteMsg(w.t.Context(), 2))
				w.editCheckpoint(func(cp *publish.Checkpoint) { cp.Lost = map[string]uint64{"OUTBOX": 2} })
				w.start(nil)
				w.wantNothingParked()
			})
		})
	}
}

func TestAMessageOfAnAbandonedHistoryHidesNoNewRow(t *testing.T) {
	simulate(t, func(w *world) {
		w.limitStream()
		w.startAndPublish()
		w.stop()
		first, err := w.stream.GetMsg(w.t.Context(), 1)
		w.must(err)
		first.Header.Set(event.HeaderMsgID, "app/public.outbox/abandoned")
		first.Header.Set(event.HeaderPosition, "app/"+event.Position{Timeline: 1, Commit: endOf(100)}.String())
		_, err = w.operator.JetStream().PublishMsg(w.t.Context(), &nats.Msg{Subject: first.Subject, Header: first.Header})
		w.must(err)
		w.seen.upTo[w.stream] = 2
		w.editCheckpoint(func(cp *publish.Checkpoint) { cp.ForeignUpTo = map[string]uint64{"OUTBOX": 2} })
		w.insert("a", small)
		w.start(nil)
		w.wantNothingParked()
	})
}

func TestAStartNoticesAWaitingRowThatTheDatabaseLacks(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large)
		w.await(w.isConfirmed, w.states)
		w.refuseCheckpoints(true)
		w.insert("a", small)
		w.wantStates("parked 1, waiting 2")
		w.kill()
		w.refuseCheckpoints(false)
		w.wal.transactions = w.wal.transactions[:1]
		if err := w.wantExit(func() { w.start(nil) }); exitcode.Code(errorpolicy.ToExit(err)) != exitcode.Drift {
			w.t.Errorf("the bridge ends with %v", err)
		}
	})
}

// The stream has lost its end, and a row of the bridge has got that sequence.
func TestAPassedEndThatWasReplacedHidesNoMessage(t *testing.T) {
	simulate(t, func(w *world) {
		w.startAndPublish()
		w.refuseCheckpoints(true)
		w.insert("b", small)
		w.wantEvents("b", "2")
		w.kill()
		w.refuseCheckpoints(false)

		w.editCheckpoint(func(cp *publish.Checkpoint) {
			cp.Passed = []byte(`{"ends":{"OUTBOX":{"seq":2,"stored_at":"2000-01-01T00:00:00Z"}}}`)
		})
		time.Sleep(2 * duplicateWindow)
		w.start(nil)
		w.wantNothingParked()
	})
}

func TestTablesThatWereReadInALostHistoryAreCopiedAgain(t *testing.T) {
	simulate(t, func(w *world) {
		w.startAndPublish()
		w.stop()
		ledger := w.ledger()
		ledger.Planned = event.Position{Timeline: 1, Commit: endOf(100)}
		w.editCheckpoint(func(cp *publish.Checkpoint) { cp.Tables = ledger.Encode() })

		w.exits = make(chan error, 1) // only the relay goes on after ErrTablesChanged
		w.start(nil)
		w.await(func() bool { return w.ledger().Tables["public.buoys"].Wanted != "" }, func() string { return "no copy is due" })
	})
}

// ledger returns the state of the tables in the checkpoint.
func (w *world) ledger() changes.Ledger {
	cp, err := w.operator.ReadCheckpoint(w.t.Context(), "app")
	w.must(err)
	ledger, err := changes.DecodeLedger(cp.Tables)
	w.must(err)
	return ledger
}
