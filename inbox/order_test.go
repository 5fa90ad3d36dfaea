package inbox

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestEventIsAppliedOnceNothingBeforeItFails(t *testing.T) {
	t.Parallel()
	v := newServers(t)

	// Another consumer has parked events of the same names, which must not matter.
	neighbour := v.activate(t, inBatches, Config{})
	neighbour.app.failing = map[string]bool{"ta1": true, "ub1": true}
	neighbour.process("ta1", "ub1", "ta2", "t!3", "tb4", "u!2")

	for _, way := range []string{singly, inBatches, byRequest} {
		t.Run(way, func(t *testing.T) {
			m := &orderModel{stepped: v.activate(t, way, Config{BatchSize: 6})}
			m.app.failing = map[string]bool{"ta1": true, "t!3": true, "ua3": true}
			m.publish("ta1", "ta2", "ub1", "ub1", "t!3", "tb4", "tc5", "ta6", "ta6", "u!2", "ua3")
			m.resolveOldest(false)
			m.publish()
			m.publish("td7", "te8", "t!9", "t!10", "t!11", "ub1")
			m.resolveOldest(false)

			dice := rand.New(rand.NewPCG(1, 1))
			for round := range testkit.Repeats(8, 30) {
				m.publish(m.draw(dice)...)
				m.resolveOldest(round%3 == 0)
			}
			clear(m.app.failing)
			_, err := m.Retry(t.Context())
			succeed(t, err)
			m.publish()
		})
	}
	neighbour.wantRows("parked", "count(*) = 6 AND count(retry_at) = 4")
}

// orderModel knows which events must be applied.
type orderModel struct {
	*stepped
	// published holds the first copy of each event, and discarded those that must never be applied.
	published, discarded []string
}

// draw returns random new events and one duplicate. Some of the new events fail.
func (m *orderModel) draw(dice *rand.Rand) (names []string) {
	for i := range 7 {
		name := fmt.Sprintf("%c%c%d", "tu"[dice.IntN(2)], "aaaabbc!"[dice.IntN(8)], len(m.published)+i)
		m.app.failing[name] = dice.IntN(7) == 0
		names = append(names, name)
	}
	return append(names, m.published[dice.IntN(len(m.published))])
}

func (m *orderModel) publish(names ...string) {
	for _, name := range names {
		if !slices.Contains(m.published, name) {
			m.published = append(m.published, name)
		}
	}
	m.process(names...)

	// A list of due aggregates can be out of date when a worker gets to it.
	m.queue.release("app/t//a", "app/t//b", "app/t/$all")
	succeed(m.t, m.finishLanes())
	m.compare()
}

// resolveOldest discards the oldest failed event, or corrects and retries it.
func (m *orderModel) resolveOldest(discards bool) {
	failed, err := m.Parked(m.t.Context())
	succeed(m.t, err)
	if len(failed) == 0 {
		return
	}

	name := path.Base(failed[0].Event)
	delete(m.app.failing, name)
	resolve := m.Retry
	if discards {
		resolve = m.Discard
		m.discarded = append(m.discarded, name)
	}
	n, err := resolve(m.t.Context(), failed[0].ID)
	if n != 1 || err != nil {
		m.t.Fatalf("resolving %s concerns %d events: %v", name, n, err)
	}
}

func areOrdered(a, b string) bool {
	hasMarker := a[1] == '!' || b[1] == '!'
	return a[0] == b[0] && (a[1] == b[1] || hasMarker)
}

func (m *orderModel) compare() {
	var want, parked []string
	var failed int64
	for _, name := range m.published {
		switch {
		case slices.Contains(m.discarded, name):
		case slices.ContainsFunc(parked, func(earlier string) bool { return areOrdered(earlier, name) }):
			parked = append(parked, name)
		case m.app.failing[name]:
			parked = append(parked, name)
			failed++
		default:
			want = append(want, name)
		}
	}

	got := m.app.applied
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		m.t.Fatalf("%q are applied, want %q", got, want)
	}
	for i, name := range want {
		for _, earlier := range want[:i] {
			if areOrdered(earlier, name) && slices.Index(got, name) < slices.Index(got, earlier) {
				m.t.Fatalf("%s has overtaken %s", name, earlier)
			}
		}
	}

	m.stats.active.Store(true)
	if s := m.Stats(); s.Parked != failed || s.Waiting != int64(len(parked))-failed || s.Handled != uint64(len(want)) {
		m.t.Fatalf("got %+v, want %d handled, and %d of %q failed", s, len(want), failed, parked)
	}
	m.wantRows("parked", fmt.Sprint("coalesce(sum(attempts), 0) = ", failed))
	m.wantRows("reader", fmt.Sprint("seq = ", m.added))
}
