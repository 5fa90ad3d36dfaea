package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

const twoStreams = `
source: {name: app}
postgres: {url: "postgres://127.0.0.1:1/unused"}
nats: {url: "nats://127.0.0.1:1"}
streams: [{name: OUTBOX}, {name: NOTES}]
outboxes: [{table: public.outbox, stream: OUTBOX}, {table: public.notes, stream: NOTES, subject: "note.{aggregate_id}"}]
tables:
  - {table: public.piers, columns: [body], geometry: none, stream: OUTBOX}
  - {table: public.buoys, columns: [body], geometry: none, stream: OUTBOX}
`

// addSecondStream adds the outbox notes, with a stream of its own. It replaces the configuration, so it must come first.
func (w *world) addSecondStream() {
	var err error
	w.config, _, err = config.Load(config.Options{File: "simulation", Text: twoStreams, Environ: []string{}})
	w.must(err)

	settings := w.stream.CachedInfo().Config
	settings.Name, settings.Subjects = "NOTES", []string{"note.>"}
	w.second, err = w.operator.JetStream().CreateStream(w.t.Context(), settings)
	w.must(err)
}

func TestRowsInFlightAreLookedForInEveryStream(t *testing.T) {
	simulate(t, func(w *world) {
		w.addSecondStream()
		w.startAndPublish()
		storeUnanswered := func(tables []*decoder.Relation) {
			w.bridge.change(func() { w.bridge.deaf = true })
			for i, table := range tables {
				w.commit(&row{table: table, aggregate: fmt.Sprint("b", i)})
			}
			w.await(func() bool { return len(w.stored()) == w.rows }, w.states)
			w.bridge.cut()
			time.Sleep(2 * duplicateWindow)
		}

		// After an outage only few messages may be in flight, so the larger round comes first.
		for _, tables := range [][]*decoder.Relation{{outbox, notes, piers, notes}, {notes}} {
			storeUnanswered(tables)
			w.kill()
			w.start(nil)
			w.wantNothingParked()

			storeUnanswered(tables)
			w.bridge.heal()
			w.wantNothingParked()
		}
	})
}

func TestALossInTheSecondStreamIsNoticedAndRemembered(t *testing.T) {
	simulate(t, func(w *world) {
		w.addSecondStream()
		w.startAndPublish()
		w.commit(&row{table: notes, aggregate: "a"})
		w.wantNothingParked()

		err := w.wantExit(func() { w.must(w.second.Purge(w.t.Context())) })
		if !publish.IsLoss(err) {
			w.t.Errorf("the bridge ends with %v", err)
		}

		w.kill()
		err = w.wantExit(func() { w.start(nil) })
		if !publish.IsLoss(err) {
			w.t.Errorf("the next bridge ends with %v", err)
		}
	})
}

func TestAStartNoticesAnEventInTheSecondStreamThatTheDatabaseLacks(t *testing.T) {
	simulate(t, func(w *world) {
		w.addSecondStream()
		w.startAndPublish()
		w.refuseCheckpoints(true)
		w.commit(&row{table: notes, aggregate: "b"})
		w.wantEvents("b", "2")
		w.kill()
		w.refuseCheckpoints(false)

		w.wal.transactions = w.wal.transactions[:1]
		err := w.wantExit(func() { w.start(nil) })
		if exitcode.Code(errorpolicy.ToExit(err)) != exitcode.Drift {
			w.t.Errorf("the bridge ends with %v", err)
		}
	})
}
