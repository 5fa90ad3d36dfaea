package faults_test

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestInboxFollowsALateAddressWithEachStore(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	former := testkit.Postgres(t)
	url := former.URL("postgres")
	testkit.Exec(t, url, inbox.Schema)
	testkit.Exec(t, url, "CREATE TABLE effect (n bigserial, consumer text, aggregate text, version bigint)")
	next := former.Standby(t)
	address, through := testkit.ProxyURL(t, url)
	js := testkit.NATS(t).JetStream(t)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}}); err != nil {
		t.Fatal(err)
	}
	published := 0
	publish := func() {
		for range 100 {
			published++
			aggregate := fmt.Sprint(published % 7)
			header := nats.Header{
				"Nats-Msg-Id": {fmt.Sprint("app/public.outbox/", published)}, "Tidegate-Version": {fmt.Sprint(published)},
				"Tidegate-Aggregate-Type": {"order"}, "Tidegate-Aggregate-Id": {aggregate},
			}
			if _, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "outbox.order." + aggregate, Header: header}); err != nil {
				t.Fatal(err)
			}
		}
	}

	var running sync.WaitGroup
	var consumers []*inbox.Consumer
	for _, kind := range []string{"pgx", "pgx batch", "sql", "sql batch"} {
		for _, partitions := range []int{0, 4} {
			name := fmt.Sprint(kind, " ", partitions)
			config := inbox.Config{Name: name, Stream: "OUTBOX", Partitions: partitions, Workers: 2, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
			c, err := inbox.New(js, newStore(t, kind, name, through), config)
			if err != nil {
				t.Fatal(err)
			}
			consumers = append(consumers, c)
			running.Go(func() {
				if err := c.Run(t.Context()); err != nil {
					t.Errorf("%s has ended: %v", name, err)
				}
			})
		}
	}
	t.Cleanup(running.Wait)
	allApplied := func() bool {
		return testkit.Value[int](t, url, "SELECT count(DISTINCT (consumer, version))::int FROM effect") == published*len(consumers)
	}
	publish()
	testkit.Eventually(t, patience, allApplied, "the first events are applied")

	publish()
	former.SwitchOver(t, next)
	url = next.URL("postgres")
	publish()
	for _, c := range consumers {
		testkit.Eventually(t, patience, func() bool { return strings.Contains(c.Stats().Problem, "read-only") }, "the inbox has reached the standby")
	}
	address.SetTarget(addressOf(next))
	testkit.Eventually(t, followWithin, allApplied, "all events are applied")

	const disorder = `SELECT count(*)::int FROM (SELECT version <= lag(version) OVER (PARTITION BY consumer, aggregate ORDER BY n) AS wrong FROM effect) e WHERE wrong`
	if n := testkit.Value[int](t, url, disorder); n > 0 {
		t.Errorf("%d events were applied twice or out of order", n)
	}
	for _, c := range consumers {
		if stats := c.Stats(); stats.Failures > 0 {
			t.Errorf("events were parked: %+v", stats)
		}
	}
}

// newStore returns a store with a pool of its own, whose handler writes to the table effect.
func newStore(t *testing.T, kind, consumer, url string) inbox.Store {
	t.Helper()
	const insert = "INSERT INTO effect (consumer, aggregate, version) VALUES ($1, $2, $3)"
	if strings.HasPrefix(kind, "pgx") {
		pool, err := pgxpool.New(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		handle := func(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
			_, err := tx.Exec(ctx, insert, consumer, e.AggregateID, e.Version)
			return err
		}
		if kind == "pgx" {
			return inbox.Pgx(pool, handle)
		}
		return inbox.PgxBatch(pool, oneByOne(handle))
	}
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	handle := func(ctx context.Context, tx *sql.Tx, e *inbox.Event) error {
		_, err := tx.ExecContext(ctx, insert, consumer, e.AggregateID, e.Version)
		return err
	}
	if kind == "sql" {
		return inbox.SQL(db, handle)
	}
	return inbox.SQLBatch(db, oneByOne(handle))
}

func oneByOne[T any](handle func(context.Context, T, *inbox.Event) error) func(context.Context, T, []*inbox.Event) error {
	return func(ctx context.Context, tx T, events []*inbox.Event) error {
		for _, e := range events {
			if err := handle(ctx, tx, e); err != nil {
				return err
			}
		}
		return nil
	}
}
