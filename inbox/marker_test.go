package inbox_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// change returns change n of the table piers. The key "$all" makes it a marker.
func change(key string, n int) *nats.Msg {
	m := message(key, n)
	m.Header.Set("Nats-Msg-Id", fmt.Sprint("app/public.piers/", n))
	if key == "$all" {
		m.Header.Set("Tidegate-Marker", "truncated")
	}
	return m
}

var longKey = strings.Repeat("k", 700) // its aggregate is stored as a hash

func (e *env) wantMarkersInOrder(t *testing.T, effects int) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool { return e.effects(t) == effects }, "%d events are applied", effects)
	wrong := testkit.Column[string](t, e.url, `SELECT a.event || ' before ' || b.event FROM effect a JOIN effect b ON a.n < b.n AND a.version >= b.version
		WHERE a.event ~ 'piers' AND b.event ~ 'piers' AND (a.aggregate = b.aggregate OR '$all' IN (a.aggregate, b.aggregate))`)
	if len(wrong) > 0 {
		t.Errorf("applied out of order: %q", wrong)
	}
}

func TestMarkersAreBarriersDespiteFailuresAndRedelivery(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e, random := newEnv(t, jetstream.StreamConfig{}), rand.New(rand.NewPCG(1, 1))
	keys := []string{"a", "b", "c", "d", "e", "f", "g", "h", longKey, "$all"}
	var fails [120]atomic.Bool
	for n := range fails {
		fails[n].Store(n > 50 && random.IntN(6) == 0)
		e.publish(t, change(keys[random.IntN(len(keys))], n))
	}
	c := e.consumer(t, inbox.Config{Workers: 6, Logger: slog.New(slog.DiscardHandler)}, func(ctx context.Context, tx pgx.Tx, ev *inbox.Event) error {
		if (ev.Marker == "truncated") != (ev.AggregateID == "$all") {
			t.Errorf("event %s has marker %q", ev.ID, ev.Marker)
		}
		if fails[ev.Version].Swap(false) {
			return errors.New("not now")
		}
		return record(ctx, tx, ev)
	})
	stop := start(t, c)
	testkit.Eventually(t, time.Minute, func() bool { return e.effects(t) > 60 }, "half of the events are applied")
	stop()
	testkit.Exec(t, e.url, "UPDATE tidegate_inbox.reader SET seq = 0, seen = 0, stored = 0")
	start(t, c)
	e.wantMarkersInOrder(t, len(fails))
}

func TestMarkerWaitsForAParkedEventAndOtherTablesGoOn(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	c := e.consumer(t, inbox.Config{Attempts: 1}, func(ctx context.Context, tx pgx.Tx, ev *inbox.Event) error {
		if ev.AggregateID == longKey {
			return errors.New("never")
		}
		return record(ctx, tx, ev)
	})
	start(t, c)
	e.publish(t, change(longKey, 1), change("$all", 2), change("a", 3), message("order", 1))
	e.waitApplied(t, "order", 1)
	testkit.Eventually(t, time.Minute, func() bool { return c.Stats().Waiting == 2 }, "the marker and the change behind it wait")
	parked, err := c.Parked(t.Context())
	if err != nil || len(parked) != 1 || e.effects(t) != 1 {
		t.Fatalf("parked %v, error %v, %d events applied; want one parked and one applied", parked, err, e.effects(t))
	}
	if _, err := c.Discard(t.Context(), parked[0].ID); err != nil {
		t.Fatal(err)
	}
	e.wantMarkersInOrder(t, 3)
}
