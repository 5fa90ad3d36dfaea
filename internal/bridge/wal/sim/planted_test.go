package sim

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// plant stores a message for a row, without a bridge.
func (w *world) plant(r *row, body string) {
	m := nats.NewMsg("outbox.planted")
	m.Header.Set(event.HeaderPosition, "app/"+r.position.String())
	m.Data = []byte(body)
	_, err := w.operator.JetStream().PublishMsg(w.t.Context(), m)
	w.must(err)
}

// plantCheckpoint saves a checkpoint that covers the first transactions.
func (w *world) plantCheckpoint(transactions int) {
	bucket, err := w.operator.JetStream().CreateKeyValue(w.t.Context(), jetstream.KeyValueConfig{Bucket: publish.Bucket, Storage: jetstream.MemoryStorage})
	w.must(err)
	_, err = bucket.PutString(w.t.Context(), "app", `{"confirmable": "`+endOf(transactions-1).String()+`"}`)
	w.must(err)
}

// checkOracle is testkit.CheckOracle for the world's checks. No bridge may run.
func (w *world) checkOracle(reason string, oracle func()) {
	t := w.t
	testkit.CheckOracle(t, reason, func(recorder testing.TB) { w.t = recorder; oracle() })
	w.t = t
}

func TestOracleOfTheStreamFails(t *testing.T) {
	for name, c := range map[string]struct {
		stored   []int // rows 1 and 2 are of one aggregate; 0 was never committed
		covered  int
		empty    bool   // the messages have no values
		reason   string // when the rows are confirmed
		atTheEnd string
	}{
		"right":                  {stored: []int{1, 2}, covered: 2},
		"lost":                   {stored: []int{1}, covered: 2, reason: "row 2.* is neither stored nor parked", atTheEnd: `rows are lost: \[2`},
		"invented":               {stored: []int{0, 1, 2}, covered: 2, reason: "no row was committed at"},
		"repeated":               {stored: []int{1, 2, 2}, covered: 2, reason: "row 2.* is stored twice"},
		"reordered":              {stored: []int{2, 1}, covered: 2, reason: "row 1.* is stored out of order"},
		"without values":         {stored: []int{1, 2}, covered: 2, empty: true, reason: "lacks the values of row"},
		"confirmed, not covered": {stored: []int{1, 2}, covered: 1, reason: "is confirmed, but the checkpoint ends at"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.insert("a", small, small)
				rows := append([]*row{{position: event.Position{Timeline: 1, Commit: 7}}}, w.wal.rows(endOf(1))...)
				for _, n := range c.stored {
					body := rows[n].body()
					if c.empty {
						body = ""
					}
					w.plant(rows[n], body)
				}
				w.plantCheckpoint(c.covered)
				_, err := w.operator.EnsureParkedBucket(w.t.Context(), 1, false, parking.Prefixes("app")...)
				w.must(err)
				w.checkOracle(c.reason, func() { w.checkConfirmed(endOf(1)) })
				w.wal.confirmed = endOf(1)
				w.checkOracle(c.atTheEnd, w.wantNothingParked)
			})
		})
	}
}

func TestOracleOfDiscardsFails(t *testing.T) {
	simulate(t, func(w *world) {
		w.start(nil)
		w.insert("a", large)
		w.wantAnswer(w.request(parking.Discard, 1), "")
		w.wantNothingParked()
		w.stop()
		discarded := w.wal.rows(endOf(0))[0]

		w.setLimit(-1)
		w.plant(discarded, discarded.body())
		w.checkOracle("is both discarded and stored", w.wantNothingParked)

		w.seen.discardable.Clear()
		w.checkOracle("is discarded without a request", func() { w.entries() })
	})
}
