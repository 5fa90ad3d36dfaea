package inbox_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/inbox/inboxprom"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestGaugesAreUnknownWhileTheyCannotBeRead(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	c := e.consumer(t, inbox.Config{}, record)
	registry := prometheus.NewRegistry()
	registry.MustRegister(inboxprom.NewCollector(c))
	await := func(unknown bool, names ...string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool {
			families, err := registry.Gather()
			if err != nil {
				t.Fatal(err)
			}
			exported := 0
			for _, f := range families {
				if slices.Contains(names, f.GetName()) {
					exported++
				}
				if math.IsNaN(f.GetMetric()[0].GetGauge().GetValue()) {
					t.Fatalf("%s is NaN", f.GetName())
				}
			}
			return unknown && exported == 0 || !unknown && exported == len(names)
		}, "%v are absent: %v", names, unknown)
	}
	const behind, parked, waiting = "tidegate_inbox_behind_events", "tidegate_inbox_parked_events", "tidegate_inbox_waiting_events"
	await(true, behind, parked, waiting)
	start(t, c)
	await(false, behind, parked, waiting)
	e.server.Stop()
	await(true, behind)
	e.server.Restart()
	await(false, behind, parked, waiting)
	if _, err := testkit.Connect(t, e.url).Exec(t.Context(), "BEGIN; LOCK tidegate_inbox.reader"); err != nil {
		t.Fatal(err)
	}
	await(true, parked, waiting)
}
