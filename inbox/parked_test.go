package inbox_test

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// applied returns the versions of an aggregate in the order in which they were applied.
func (e *env) applied(t testing.TB, aggregate string) []int {
	t.Helper()
	return testkit.Column[int](t, e.url, "SELECT version::int FROM effect WHERE aggregate = $1 ORDER BY n", aggregate)
}

func (e *env) waitApplied(t testing.TB, aggregate string, want ...int) {
	t.Helper()
	var got []int
	testkit.Eventually(t, 20*time.Second, func() bool {
		got = e.applied(t, aggregate)
		return slices.Equal(got, want)
	}, "versions %v of %s are applied", want, aggregate)
}

// stores returns a Store of each kind. While broken is true, their handlers fail for versions 2 and 4 of aggregate "a".
func (e *env) stores(t testing.TB, broken *atomic.Bool) map[string]inbox.Store {
	fails := func(e *inbox.Event) error {
		if broken.Load() && e.AggregateID == "a" && e.Version%2 == 0 {
			return errors.New("account \x00 is locked")
		}
		return nil
	}
	db, err := sql.Open("pgx", e.url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return map[string]inbox.Store{
		"pgx": inbox.Pgx(e.pool(t, e.url), func(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
			return errors.Join(record(ctx, tx, e), fails(e))
		}),
		"sql": inbox.SQL(db, func(ctx context.Context, tx *sql.Tx, e *inbox.Event) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO effect (aggregate, event, version) VALUES ($1, $2, $3)", e.AggregateID, e.ID, e.Version)
			return errors.Join(err, fails(e))
		}),
	}
}

func TestFailedEventIsParkedAndOnlyItsAggregateWaits(t *testing.T) {
	for _, kind := range []string{"pgx", "sql"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			e := newEnv(t, jetstream.StreamConfig{})
			var broken atomic.Bool
			broken.Store(true)
			c := e.consumerOn(t, e.stores(t, &broken)[kind], inbox.Config{Attempts: 2})
			stop := start(t, c)
			for v := 1; v <= 5; v++ {
				e.publish(t, message("a", v), message("b", v))
			}
			e.waitApplied(t, "b", 1, 2, 3, 4, 5)
			var parked []inbox.Parked
			testkit.Eventually(t, 10*time.Second, func() bool {
				var err error
				if parked, err = c.Parked(t.Context()); err != nil {
					t.Fatal(err)
				}
				return len(parked) == 1 && parked[0].Attempts == 2 && parked[0].Waiting == 3
			}, "version 2 is parked, and three events wait behind it")
			if p := parked[0]; p.Event != "app/public.outbox/a-2" || p.Aggregate != "app/public.outbox/order/a" || p.RetryAt != nil || !strings.Contains(p.Error, "is locked") {
				t.Errorf("parked: %+v", p)
			}
			testkit.Eventually(t, 10*time.Second, func() bool { s := c.Stats(); return s.Parked == 1 && s.Waiting == 3 && s.Failures == 2 }, "Stats counts them")
			e.waitApplied(t, "a", 1)

			stop() // parked events are kept in PostgreSQL
			broken.Store(false)
			start(t, e.consumerOn(t, e.stores(t, &broken)[kind], inbox.Config{}))
			if n, err := c.Discard(t.Context(), parked[0].ID); n != 1 || err != nil {
				t.Fatalf("discarded %d events: %v", n, err)
			}
			e.publish(t, message("a", 6))
			e.waitApplied(t, "a", 1, 3, 4, 5, 6)
		})
	}
}

func TestRetriedEventIsAppliedBeforeWaitingEvents(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	var broken atomic.Bool
	broken.Store(true)
	c := e.consumerOn(t, e.stores(t, &broken)["pgx"], inbox.Config{Attempts: 1})
	start(t, c)
	for v := 1; v <= 5; v++ {
		e.publish(t, message("a", v))
	}
	testkit.Eventually(t, 10*time.Second, func() bool { s := c.Stats(); return s.Parked == 1 && s.Waiting == 3 }, "version 2 is parked")
	broken.Store(false)
	if n, err := c.Retry(t.Context()); n != 1 || err != nil {
		t.Fatalf("retried %d events: %v", n, err)
	}
	e.waitApplied(t, "a", 1, 2, 3, 4, 5)
}

func TestReadingStopsWhenTooManyEventsAreParked(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	var broken atomic.Bool
	broken.Store(true)
	c := e.consumerOn(t, e.stores(t, &broken)["pgx"], inbox.Config{Attempts: 1, MaxParked: 3})
	start(t, c)
	for v := 1; v <= 4; v++ {
		e.publish(t, message("a", v))
	}
	testkit.Eventually(t, 10*time.Second, func() bool { return c.Stats().Waiting == 2 }, "three events are parked")
	e.publish(t, message("b", 1), message("b", 2))
	testkit.Eventually(t, 10*time.Second, func() bool { return c.Stats().Lag == 2 }, "both events stay in the stream")
	broken.Store(false)
	if _, err := c.Retry(t.Context()); err != nil {
		t.Fatal(err)
	}
	e.waitApplied(t, "a", 1, 2, 3, 4)
	e.waitApplied(t, "b", 1, 2)
	order := testkit.Column[string](t, e.url, "SELECT aggregate || version FROM effect ORDER BY n")
	if order[1] != "a2" {
		t.Errorf("b was applied before the retry: %v", order)
	}
}

// TestSlowAggregateDoesNotBlockOthers has more events of a slow aggregate than fit into memory, followed by an event of another aggregate.
// The slow backlog cannot end before that event is applied.
func TestSlowAggregateDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	for v := 1; v <= 200; v++ {
		if _, err := e.js.PublishMsgAsync(message("slow", v)); err != nil {
			t.Fatal(err)
		}
	}
	<-e.js.PublishAsyncComplete()
	e.publish(t, message("quick", 1))
	release := make(chan struct{})
	c := e.consumer(t, inbox.Config{}, func(ctx context.Context, tx pgx.Tx, event *inbox.Event) error {
		if event.AggregateID == "slow" {
			done := time.After(50 * time.Millisecond)
			if event.Version > 100 { // the rest still fills the memory, so the quick event is only read if some are set aside
				done = nil
			}
			select {
			case <-done:
			case <-release:
			case <-t.Context().Done(): // the test has failed
			}
		}
		return record(ctx, tx, event)
	})
	start(t, c)
	e.waitApplied(t, "quick", 1)
	close(release)
	testkit.Drain(t, 30*time.Second, func() int { return 200 - len(e.applied(t, "slow")) }, "the slow aggregate catches up")
	if got := e.applied(t, "slow"); len(got) != 200 || !slices.IsSorted(got) {
		t.Errorf("repeated or out of order: %v", got)
	}
}
