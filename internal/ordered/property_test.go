package ordered

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Under any mixture of failures and kills, each row is stored once, each aggregate keeps its order, and a checkpoint covers only
// rows that are stored or parked.
func TestEveryRowIsStoredOnceInOrderUnderRandomFailures(t *testing.T) {
	for range 10 { // 100 histories each, unless -rapid.checks sets another number
		rapid.Check(t, randomHistory)
	}
}

func randomHistory(t *rapid.T) {
	m := newModel(t)
	t.Repeat(map[string]func(*rapid.T){
		"": func(t *rapid.T) { m.check() },
		"commit": func(t *rapid.T) {
			for range rapid.IntRange(1, 12).Draw(t, "rows") {
				m.commit()
			}
		},
		"receive": func(t *rapid.T) {
			for range rapid.IntRange(1, 12).Draw(t, "rows") {
				m.receive()
			}
		},
		"arrive": func(t *rapid.T) {
			for range rapid.IntRange(1, 8).Draw(t, "messages") {
				m.arrive()
			}
		},
		"acknowledge": func(t *rapid.T) {
			for range rapid.IntRange(1, 8).Draw(t, "answers") {
				m.acknowledge()
			}
		},
		"verified":            func(t *rapid.T) { m.verified() },
		"park":                func(t *rapid.T) { m.park() },
		"stream full or free": func(t *rapid.T) { m.full = !m.full },
		"a moment":            func(t *rapid.T) { m.elapse(200 * time.Millisecond) },
		"a while":             func(t *rapid.T) { m.elapse(8 * time.Second) },
		"a long while":        func(t *rapid.T) { m.elapse(2 * modelWindow) },
		"disconnect":          func(t *rapid.T) { m.disconnect() },
		"arrive late":         func(t *rapid.T) { m.arriveLate() },
		"outage":              func(t *rapid.T) { m.outage() },
		"reconcile":           func(t *rapid.T) { m.reconcile() },
		"checkpoint":          func(t *rapid.T) { m.checkpoint() },
		"checkpoint lost":     func(t *rapid.T) { m.pub.Progress() },
		"killed":              func(t *rapid.T) { m.kill() },
	})
	m.finish()
}
