package inbox_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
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

const sharedAggregates = 16

// member returns an instance that is never taken for dead, however slow the machine is.
func (e *env) member(t *testing.T, cfg inbox.Config, handle inbox.PgxHandler) *inbox.Consumer {
	t.Helper()
	cfg.Workers = 2
	c := e.consumer(t, cfg, handle)
	c.SetExpiry(time.Hour)
	return c
}

// waitShares waits until the instances have these numbers of partitions, sorted.
func waitShares(t *testing.T, want []int, instances ...*inbox.Consumer) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		var got []int
		for _, c := range instances {
			got = append(got, c.Stats().Partitions)
		}
		slices.Sort(got)
		return slices.Equal(got, want)
	}, "the instances have %v partitions", want)
}

func (e *env) publishVersion(t *testing.T, version int) {
	t.Helper()
	for i := range sharedAggregates {
		e.publish(t, message(fmt.Sprint(i), version))
	}
}

// wantVersions waits until each aggregate's events up to last are applied, once and in order.
func (e *env) wantVersions(t *testing.T, last int) {
	t.Helper()
	testkit.Drain(t, time.Minute, func() int { return last*sharedAggregates - e.effects(t) }, "version %d is applied", last)
	wrong := testkit.Column[string](t, e.url,
		"SELECT event FROM (SELECT *, row_number() OVER (PARTITION BY aggregate ORDER BY n) AS place FROM effect) AS e WHERE place <> version")
	if len(wrong) > 0 {
		t.Fatalf("applied twice or out of order: %q", wrong)
	}
}

// The subjects end in 0 to 15, as from a bridge with more partitions than the consumer has.
func TestInstancesSharePartitionsEvenly(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{MaxConsumers: 3})
	var all []*inbox.Consumer
	var stops []func()
	for i, want := range [][]int{{8}, {4, 4}, {2, 3, 3}} {
		all = append(all, e.member(t, inbox.Config{Subjects: []string{"outbox.order.{partition:8}"}}, record))
		stops = append(stops, start(t, all[i]))
		e.publishVersion(t, i+1)
		waitShares(t, want, all...)
	}
	e.publishVersion(t, 4)
	e.wantVersions(t, 4)
	for i, want := range [][]int{{0, 4, 4}, {0, 0, 8}} {
		e.publishVersion(t, 5+i)
		stops[i]()
		waitShares(t, want, all...)
		if all[i].Stats().Handled == 0 {
			t.Errorf("instance %d has applied nothing", i)
		}
	}
	e.wantVersions(t, 6)
}

func TestPartitionsAreTurnedOnChangedAndTurnedOff(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	stop := func() {}
	for i, partitions := range []int{0, 4, 3, 0, 3} {
		var log logBuffer
		c := e.member(t, inbox.Config{Partitions: partitions, Logger: slog.New(slog.NewTextHandler(&log, nil))}, record)
		next := start(t, c)
		if i > 0 {
			testkit.Eventually(t, time.Minute, func() bool { return log.has("other partitions") }, "the difference is logged")
		}
		e.publishVersion(t, i+1)
		if i > 0 && c.Stats().Active {
			t.Fatalf("an instance with %d partitions works beside one with another number", partitions)
		}
		stop()
		stop = next
		testkit.Eventually(t, time.Minute, func() bool { return c.Stats().Active }, "the next instance takes over")
	}
	e.wantVersions(t, 5)
}

func TestParkedEventsMoveWithTheirPartition(t *testing.T) {
	t.Parallel()
	e, cfg := newEnv(t, jetstream.StreamConfig{}), inbox.Config{Partitions: 2, Attempts: 1, Logger: slog.New(slog.DiscardHandler)}
	var corrected atomic.Bool
	first, second := e.member(t, cfg, func(ctx context.Context, tx pgx.Tx, ev *inbox.Event) error {
		if !corrected.Load() {
			return errors.New("not yet")
		}
		return record(ctx, tx, ev)
	}), e.member(t, cfg, record)
	start(t, first)
	e.publishVersion(t, 1)
	e.publishVersion(t, 2)
	testkit.Eventually(t, time.Minute, func() bool { return first.Stats().Waiting == sharedAggregates }, "all events are parked")
	start(t, second)
	waitShares(t, []int{1, 1}, first, second)
	testkit.Eventually(t, time.Minute, func() bool {
		return second.Stats().Parked == sharedAggregates && first.Stats().Parked == 0
	}, "one instance counts the parked events")
	corrected.Store(true)
	if _, err := first.Retry(t.Context()); err != nil {
		t.Fatal(err)
	}
	e.wantVersions(t, 2)
	testkit.Eventually(t, time.Minute, func() bool { return second.Stats().Handled == sharedAggregates }, "each instance has applied its half")
}

func TestMarkersAreBarriersAcrossInstances(t *testing.T) {
	t.Parallel()
	e, random := newEnv(t, jetstream.StreamConfig{}), rand.New(rand.NewPCG(1, 1))
	keys := []string{"a", "b", "c", "d", "e", "f", "g", "h", longKey, "$all"}
	var fails [120]atomic.Bool
	var all []*inbox.Consumer
	var stop func()
	for i := range 3 {
		all = append(all, e.member(t, inbox.Config{Partitions: 6}, func(ctx context.Context, tx pgx.Tx, ev *inbox.Event) error {
			if fails[ev.Version].Swap(false) {
				return errors.New("not now")
			}
			return record(ctx, tx, ev)
		}))
		stop = start(t, all[i])
	}
	waitShares(t, []int{2, 2, 2}, all...)
	for n := range fails {
		fails[n].Store(n > 50 && random.IntN(6) == 0)
		e.publish(t, change(keys[random.IntN(len(keys))], n))
	}
	testkit.Eventually(t, time.Minute, func() bool { return e.effects(t) > 60 }, "half of the events are applied")
	stop()
	e.wantMarkersInOrder(t, len(fails))
}

func TestPartitionsSurviveANewStreamAndAnInstanceWithoutNATS(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	conn, err := nats.Connect(e.server.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	other := *e
	if other.js, err = jetstream.New(conn); err != nil {
		t.Fatal(err)
	}
	first, second := e.member(t, inbox.Config{Partitions: 4}, record), other.member(t, inbox.Config{Partitions: 4}, record)
	start(t, first)
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		ended <- second.Run(t.Context())
	}()
	t.Cleanup(func() { <-ended })
	waitShares(t, []int{2, 2}, first, second)
	e.publishVersion(t, 1)
	e.wantVersions(t, 1)
	if err := e.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	e.createStream(t, jetstream.StreamConfig{})
	e.publishVersion(t, 2)
	e.wantVersions(t, 2)
	waitShares(t, []int{2, 2}, first, second)
	conn.Close()
	e.publishVersion(t, 3)
	e.wantVersions(t, 3)
	if err := <-ended; !errors.Is(err, nats.ErrConnectionClosed) {
		t.Errorf("the instance without NATS ended with %v", err)
	}
}

func TestWrongPartitionsAreRefused(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	for _, cfg := range []inbox.Config{
		{Partitions: -1},
		{Partitions: 1025},
		{Subjects: []string{"a.{partition:0}"}},
		{Subjects: []string{"a.p{partition:4}"}},
		{Subjects: []string{"a.{partition:4}", "b.{partition:8}"}},
	} {
		cfg.Name, cfg.Stream = "billing", "OUTBOX"
		if _, err := inbox.New(e.js, inbox.Pgx(e.pool(t, e.url), record), cfg); err == nil || !strings.Contains(err.Error(), "partitions") {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

func TestStalledHandlerDoesNotKeepPartitionsFromANewInstance(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e, hang := newEnv(t, jetstream.StreamConfig{}), make(chan struct{})
	defer close(hang)
	first := e.member(t, inbox.Config{Partitions: 4, Timeout: time.Second}, func(ctx context.Context, _ pgx.Tx, _ *inbox.Event) error {
		<-hang
		return ctx.Err()
	})
	start(t, first)
	e.publishVersion(t, 1)
	testkit.Eventually(t, time.Minute, func() bool { return first.Stats().Stalled > 0 }, "the handler is stalled")
	start(t, e.member(t, inbox.Config{Partitions: 4}, record))
	e.wantVersions(t, 1)
}

func TestOldIDsAreRemovedWithPartitions(t *testing.T) {
	t.Parallel()
	e, cfg := newEnv(t, jetstream.StreamConfig{}), inbox.Config{Partitions: 4, KeepIDs: time.Hour}
	e.publishVersion(t, 1)
	first, second := e.member(t, cfg, record), e.member(t, cfg, record)
	start(t, first)
	start(t, second)
	waitShares(t, []int{2, 2}, first, second)
	e.wantVersions(t, 1)
	testkit.Exec(t, e.url, "UPDATE tidegate_inbox.processed SET at = at - interval '9 days'")
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[int](t, e.url, "SELECT count(*) FROM tidegate_inbox.processed") == 0
	}, "the ids are removed")
}
