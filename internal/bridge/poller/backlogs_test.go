package poller_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// backlog is a drawn series of rows, numbered in the order of their inserts.
type backlog struct {
	aggregates []string
	sizes      []int
	// all holds the numbers of each aggregate, and free those before its first row that is too large.
	all, free map[string][]int
	// stopped holds the aggregates that have such a row.
	stopped map[string]bool
}

// drawBacklog draws several times as many rows as are prepared at once. A few aggregates have most of them.
func drawBacklog(dice *rand.Rand) *backlog {
	b := &backlog{all: map[string][]int{}, free: map[string][]int{}, stopped: map[string]bool{}}
	for n := 1; n <= 900; n++ {
		aggregate := strconv.Itoa(dice.IntN(1 + dice.IntN(30)))
		size := 10
		if dice.IntN(80) == 0 {
			size = 2000
			b.stopped[aggregate] = true
		}

		b.aggregates = append(b.aggregates, aggregate)
		b.sizes = append(b.sizes, size)
		b.all[aggregate] = append(b.all[aggregate], n)
		if !b.stopped[aggregate] {
			b.free[aggregate] = append(b.free[aggregate], n)
		}
	}
	return b
}

// insertBacklog gives each order value to a run of rows. The runs are up to a year old, in no order. Within a run, the times rise.
func (e *pollEnv) insertBacklog(b *backlog, run int) {
	e.t.Helper()
	testkit.Exec(e.t, e.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, seq, created_at)
		SELECT 'order', aggregate, n, to_jsonb(repeat('x', size)), n / $3, now() - n / $3 * 97 % 365 * interval '1 day' + n * interval '1 ms'
		FROM unnest($1::text[], $2::int[]) WITH ORDINALITY AS drawn(aggregate, size, n)`, b.aggregates, b.sizes, run)
}

// wantAggregates waits for as many messages as want has, and compares the numbers of each aggregate.
func (e *pollEnv) wantAggregates(want map[string][]int) {
	e.t.Helper()
	total := len(slices.Concat(slices.Collect(maps.Values(want))...))
	testkit.Drain(e.t, 30*time.Second, func() int { return total - int(inprocess.Messages(e.t, e.JS, "OUTBOX")) }, "the rows are stored")
	for aggregate, got := range e.messages() {
		if !slices.Equal(got, want[aggregate]) {
			e.t.Fatalf("aggregate %s has\n%v, want\n%v", aggregate, got, want[aggregate])
		}
	}
}

func TestDrawnBacklogsKeepTheOrderOfEachAggregate(t *testing.T) {
	t.Parallel()
	for seed := range testkit.Repeats(3, 18) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			dice := rand.New(rand.NewPCG(uint64(seed), 0))
			config := []string{
				pollConfig + "poll: {batch: 5000}\n",
				pollConfig + fmt.Sprintf("poll: {published: delete, batch: %d}\n", 20+dice.IntN(600)),
				strings.Replace(pollConfig, ", kind: poll", "", 1) + fmt.Sprintf("slot: {name: drawn_%d, snapshot: publish}\n", seed),
			}[seed%3]
			e := newParkingEnv(t)
			testkit.Exec(t, e.URL, equalOrder)
			e.grant(config)
			b := drawBacklog(dice)
			e.insertBacklog(b, []int{150, 1}[seed%2])

			e.start(config)
			testkit.Drain(t, 30*time.Second, func() int { return len(b.stopped) - len(e.RowsIn(parking.Parked)) }, "the large rows are parked")
			e.wantAggregates(b.free)

			e.SetMaxMsgSize(10_000)
			if refused := e.Resolve(parking.Retry, e.RowsIn(parking.Parked)); len(refused) > 0 {
				t.Fatalf("the retry is refused: %v", refused)
			}
			e.wantAggregates(b.all)
		})
	}
}
