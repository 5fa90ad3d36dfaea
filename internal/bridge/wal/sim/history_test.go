package sim

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

var (
	histories = flag.Int("histories", 0, "how many random histories to run; the default is 4, or 1000 with TEST_LONG=1")
	firstSeed = flag.Int("seed", 1, "the seed of the first history")
)

func TestRandomHistoriesKeepThePromise(t *testing.T) {
	n := cmp.Or(*histories, testkit.Repeats(4, 1000))
	part := testkit.PartOf(t)
	for seed := *firstSeed; seed < *firstSeed+n; seed++ {
		part.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, func(w *world) {
				if seed%2 == 0 {
					w.addSecondStream()
				}
				(&history{world: w, dice: rand.New(rand.NewPCG(uint64(seed), 0))}).run()
			})
		})
	}
}

// history is a random sequence of transactions, faults and requests.
type history struct {
	*world
	dice       *rand.Rand
	allRefused bool // at some time, the stream has refused even small rows and markers
}

func oneOf[T any](h *history, values ...T) T { return values[h.dice.IntN(len(values))] }

func (h *history) pause(most time.Duration) { time.Sleep(time.Duration(h.dice.Int64N(int64(most)))) }

func (h *history) run() {
	const few, many = 5, 1000
	h.config.Park.MaxRows, h.config.Publish.MaxInFlight = oneOf(h, few, many), oneOf(h, 2, 4096)
	h.delay = oneOf(h, 0, time.Millisecond, 5*time.Millisecond)
	h.note("park.max_rows %d, publish.max_in_flight %d, delay %s", h.config.Park.MaxRows, h.config.Publish.MaxInFlight, h.delay)
	h.start(nil)
	time.Sleep(time.Second)
	for range 20 {
		h.write()
		oneOf(h, h.crash, h.outage, h.restart, h.crashPostgres, h.fillStream, h.fillBucket, h.changeLimit, h.operate, h.operate, h.operate, h.write)()
		if h.pause(300 * time.Millisecond); h.t.Failed() {
			return
		}
	}
	if h.config.Park.MaxRows == many && !h.allRefused { // a table without large rows needs no operator
		h.await(func() bool {
			return !slices.ContainsFunc(h.unstored(math.MaxUint64), func(r *row) bool { return r.table == buoys })
		}, func() string { return "rows of buoys are not stored" })
	}
	h.setLimit(2 * large)
	askedAt := map[*row]time.Time{}
	h.awaitEnd(func(e entry) { // a waiting row is never discarded here: that would hide one that waits for nothing
		if time.Since(askedAt[e.row]) < 3*time.Second { // a session begins only when it has read all requests
			return
		}
		askedAt[e.row] = time.Now()
		action := parking.Retry
		if e.row.size >= 2*large {
			action = parking.Discard
		}
		_, err := h.ask(action, e)
		h.must(err)
	})
}

// write commits a few transactions. Some rows are too large for the stream, but none of buoys.
func (h *history) write() {
	for range 1 + h.dice.IntN(3) {
		table, copied := oneOf(h, outbox, outbox, piers, piers, buoys), h.dice.IntN(5) == 0
		rows := make([]*row, oneOf(h, 1, 1, 2, 3, 6))
		for i := range rows {
			r := &row{table: table, aggregate: oneOf(h, "a", "a", "b", "c"), size: small, copied: copied && table != outbox}
			switch n := h.dice.IntN(40); {
			case n < 5 && table != outbox:
				r.aggregate = ""
			case n >= 37 && table != buoys:
				r.size = oneOf(h, large, large, 2*large)
			}
			if h.second != nil && table == outbox && r.aggregate == "c" {
				r.table, r.aggregate = notes, "a"
			}
			rows[i] = r
		}
		h.commit(rows...)
	}
}

// loseTraffic lets the link fail in the middle of the bridge's work. Some writes fail, and some are applied without an answer.
func (h *history) loseTraffic() {
	n := h.dice.IntN(12)
	h.note("the link fails after %d writes", n)
	h.bridge.change(func() { h.bridge.fuse, h.bridge.deaf = afterWrites(n), h.dice.IntN(4) == 0 })
	h.operate()
	h.write()
	h.pause(1500 * time.Millisecond)
}

// absence lasts a moment, or longer than the duplicate window.
func (h *history) absence() {
	time.Sleep(oneOf(h, 0, duplicateWindow+time.Second, duplicateWindow+time.Second))
}

func (h *history) crash() {
	h.loseTraffic()
	h.kill()
	h.absence()
	h.start(nil)
}

func (h *history) outage() {
	h.loseTraffic()
	h.bridge.cut()
	h.absence()
	h.note("the link is back")
	h.bridge.heal()
}

func (h *history) restart() {
	h.pause(10 * time.Millisecond)
	h.stop()
	h.absence()
	h.start(nil)
}

func (h *history) crashPostgres() {
	h.pause(10 * time.Millisecond)
	h.note("PostgreSQL crashes")
	h.wal.disconnect(h.dice.IntN(10))
}

func (h *history) fillStream() { h.fill("OUTBOX") }
func (h *history) fillBucket() { h.fill(publish.ParkedStream) }

// fill leaves a stream little room for a while.
func (h *history) fill(stream string) {
	h.note("%s is nearly full", stream)
	h.bridge.cut() // the server would remove messages if one were stored between the next two steps
	synctest.Wait()
	h.alter(stream, func(c *jetstream.StreamConfig, now jetstream.StreamState) {
		c.MaxBytes = int64(now.Bytes) + 1 + h.dice.Int64N(4000)
	})
	h.bridge.heal()
	h.write()
	h.operate()
	h.pause(4 * time.Second)
	h.note("%s has room", stream)
	h.alter(stream, func(c *jetstream.StreamConfig, _ jetstream.StreamState) { c.MaxBytes = -1 })
}

func (h *history) changeLimit() {
	const tiny = 100
	limit := oneOf(h, firstLimit, firstLimit, firstLimit, 2*large, 2*large, 2*large, int32(tiny))
	if h.setLimit(limit); limit == tiny {
		h.allRefused = true
		h.write()
		h.pause(200 * time.Millisecond)
		h.setLimit(firstLimit)
	}
}

// operate retries a parked row, mostly after the limit was raised, or discards any row.
func (h *history) operate() {
	action := oneOf(h, parking.Retry, parking.Retry, parking.Retry, parking.Discard)
	entries := slices.DeleteFunc(h.entries(), func(e entry) bool {
		return !e.State.Unresolved() || action == parking.Retry && e.State != parking.Parked
	})
	if len(entries) == 0 {
		return
	}
	if action == parking.Retry {
		h.setLimit(oneOf(h, firstLimit, 2*large, int32(2*large)))
	}
	_, err := h.ask(action, oneOf(h, entries...))
	if _, reason := publish.Classify(err); reason != publish.ReasonStreamFull {
		h.must(err)
	}
}
