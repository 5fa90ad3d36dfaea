package inbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const unprepared = "&default_query_exec_mode=exec"

var kinds = []string{"pgx", "sql", "pgx batch", "sql batch"}

// check decides what a handler returns. err is that of its statement.
type check = func(ctx context.Context, events []*inbox.Event, err error) error

func pass(_ context.Context, _ []*inbox.Event, err error) error { return err }

// storeOf returns a Store whose handler records its events in one statement.
func storeOf(t testing.TB, kind string, pool *pgxpool.Pool, then check) inbox.Store {
	const insert = "INSERT INTO effect (aggregate, event, version) SELECT * FROM unnest($1::text[], $2::text[], $3::bigint[])"
	args := func(events []*inbox.Event) []any {
		var aggregates, ids []string
		var versions []int64
		for _, e := range events {
			aggregates, ids, versions = append(aggregates, e.AggregateID), append(ids, e.ID), append(versions, e.Version)
		}
		return []any{aggregates, ids, versions}
	}
	withPgx := func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
		_, err := tx.Exec(ctx, insert, args(events)...)
		return then(ctx, events, err)
	}
	withSQL := func(ctx context.Context, tx *sql.Tx, events []*inbox.Event) error {
		_, err := tx.ExecContext(ctx, insert, args(events)...)
		return then(ctx, events, err)
	}
	db := stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() { db.Close() })
	return map[string]inbox.Store{
		"pgx batch": inbox.PgxBatch(pool, withPgx), "sql batch": inbox.SQLBatch(db, withSQL),
		"pgx": inbox.Pgx(pool, func(ctx context.Context, tx pgx.Tx, e *inbox.Event) error { return withPgx(ctx, tx, []*inbox.Event{e}) }),
		"sql": inbox.SQL(db, func(ctx context.Context, tx *sql.Tx, e *inbox.Event) error {
			return withSQL(ctx, tx, []*inbox.Event{e})
		}),
	}[kind]
}

// versions returns versions 1 to n of aggregates, in turns.
func versions(n int, aggregates ...string) (messages []*nats.Msg) {
	for _, v := range upTo(n) {
		for _, a := range aggregates {
			messages = append(messages, message(a, v))
		}
	}
	return messages
}

func upTo(n int) (list []int) {
	for v := range n {
		list = append(list, v+1)
	}
	return list
}

// drain applies messages that are all in memory from the start, and then the parked events that are due.
func drain(t *testing.T, c *inbox.Consumer, messages ...*nats.Msg) {
	t.Helper()
	if err := c.Drain(t.Context(), messages); err != nil {
		t.Fatal(err)
	}
}

func forKinds(t *testing.T, kinds []string, test func(t *testing.T, e *env, kind string)) {
	t.Parallel()
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) { test(t, newEnv(t, jetstream.StreamConfig{}), kind) })
	}
}

func TestBadEventIsParkedAloneAmongOthers(t *testing.T) {
	forKinds(t, kinds, func(t *testing.T, e *env, kind string) {
		testkit.Exec(t, e.url, `ALTER TABLE effect ADD CONSTRAINT hidden CHECK ((aggregate, version) <> ('hidden', 3)),
			ADD CONSTRAINT deferred UNIQUE (event) INITIALLY DEFERRED; INSERT INTO effect (event) VALUES ('app/public.outbox/commit-3')`)
		broken, largest := int64(3), 0
		c := e.consumerOn(t, storeOf(t, kind, e.pool(t, e.url), func(_ context.Context, events []*inbox.Event, _ error) error {
			largest = max(largest, len(events))
			defer clear(events)
			for _, ev := range events {
				switch {
				case string(ev.Data) != fmt.Sprintf(`{"version":%d}`, ev.Version):
					t.Errorf("%s has the payload %q", ev.ID, ev.Data)
				case ev.Version == broken && ev.AggregateID == "error":
					return errors.New("no")
				case ev.Version == broken && ev.AggregateID == "panic":
					panic("no")
				}
			}
			return nil
		}), inbox.Config{Attempts: 1})
		bad := []string{"error", "panic", "hidden", "commit"}
		drain(t, c, versions(12, append(bad, "good")...)...)
		e.waitApplied(t, "good", upTo(12)...)
		for _, a := range bad {
			e.waitApplied(t, a, 1, 2)
		}
		if s := c.Stats(); s.Failures != 4 || s.Handled != 20 {
			t.Errorf("%+v", s)
		}

		broken, largest = 8, 0
		testkit.Exec(t, e.url, "ALTER TABLE effect DROP CONSTRAINT hidden, DROP CONSTRAINT deferred; UPDATE tidegate_inbox.parked SET retry_at = now()")
		drain(t, c)
		e.waitApplied(t, "commit", upTo(12)...)
		e.waitApplied(t, "error", upTo(7)...)
		if s := c.Stats(); s.Failures != 6 || (largest > 1) != strings.HasSuffix(kind, "batch") {
			t.Errorf("released up to %d at once: %+v", largest, s)
		}
	})
}

func TestLostCommitParksAndRepeatsNothing(t *testing.T) {
	forKinds(t, kinds, func(t *testing.T, e *env, kind string) {
		proxy, proxied := testkit.ProxyURL(t, e.url)
		c := e.consumerOn(t, storeOf(t, kind, e.pool(t, proxied+unprepared), pass), inbox.Config{Attempts: 1})
		for a, fault := range map[string]testkit.CommitFault{"a": testkit.CommitLost, "b": testkit.CommitReplyLost} {
			cut := proxy.CutCommit(fault, "outbox/"+a+"-2")
			drain(t, c, versions(4, a, a+a)...)
			e.waitApplied(t, a, 1, 2, 3, 4)
			e.waitApplied(t, a+a, 1, 2, 3, 4)
			if !cut.Happened() || c.Stats().Failures > 0 {
				t.Errorf("cut: %v, %+v", cut.Happened(), c.Stats())
			}
		}
	})
}

func TestOutageDuringABatchParksNothing(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	proxy, proxied := testkit.ProxyURL(t, e.url)
	c := e.consumerOn(t, storeOf(t, "pgx batch", e.pool(t, proxied), func(context.Context, []*inbox.Event, error) error {
		proxy.Refuse()
		return nil
	}), inbox.Config{Attempts: 1})
	if err := c.Drain(t.Context(), versions(4, "a")); err == nil {
		t.Error("the session has outlived its database")
	}
	if n := testkit.Value[int](t, e.url, "SELECT count(*)::int FROM tidegate_inbox.processed"); n != 0 || c.Stats().Failures != 0 {
		t.Errorf("%d ids are claimed: %+v", n, c.Stats())
	}
}

func TestDuplicateAndStaleEventsAreLeftOutThroughAPooler(t *testing.T) {
	forKinds(t, kinds, func(t *testing.T, e *env, kind string) {
		pooled := testkit.PgBouncer(t, e.url, "default_pool_size = 1") + unprepared
		c := e.consumerOn(t, storeOf(t, kind, e.pool(t, pooled), pass), inbox.Config{DiscardStale: true})
		drain(t, c, message("a", 2))
		drain(t, c, message("a", 1), message("a", 2), message("a", 4), message("a", 4), message("a", 3), message("a", 0), message("a", 5))
		e.waitApplied(t, "a", 2, 4, 0, 5)
		if s := c.Stats(); s.Handled != 4 || s.Duplicates != 2 || s.Stale != 2 {
			t.Errorf("%+v", s)
		}

		// The highest version of each aggregate outlasts its batch, and any stale event.
		drain(t, c, message("b", 2), message("b", 9), message("c", 3), message("b", 5))
		drain(t, c, message("b", 6), message("c", 4))
		drain(t, c, message("b", 7), message("c", 2))
		e.waitApplied(t, "b", 2, 9)
		e.waitApplied(t, "c", 3, 4)
		testkit.ProbePool(t, pooled, "")
	})
}

func TestBatchIsBoundedByEventsAndBytes(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	var sizes []int
	c := e.consumerOn(t, storeOf(t, "pgx batch", e.pool(t, e.url), func(_ context.Context, events []*inbox.Event, err error) error {
		sizes = append(sizes, len(events))
		return err
	}), inbox.Config{BatchSize: 5})
	messages := versions(8, "a")
	messages[0].Data, messages[1].Data = make([]byte, 2<<20), make([]byte, 2<<20)
	if drain(t, c, messages...); !slices.Equal(sizes, []int{2, 5, 1}) {
		t.Errorf("batches of %v", sizes)
	}
}

func TestMarkersAreBarriersBetweenBatches(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e, random := newEnv(t, jetstream.StreamConfig{}), rand.New(rand.NewPCG(1, 1))
	var fails [200]atomic.Bool
	for n := range fails {
		fails[n].Store(n > 50 && random.IntN(20) == 0)
		key := []string{"a", "b", longKey}[random.IntN(3)]
		if n%30 == 29 {
			key = "$all"
		}
		e.publish(t, change(key, n))
	}
	start(t, e.consumerOn(t, storeOf(t, "pgx batch", e.pool(t, e.url), func(_ context.Context, events []*inbox.Event, err error) error {
		for _, ev := range events {
			if ev.Marker != "" && len(events) > 1 {
				t.Errorf("marker %s is not alone", ev.ID)
			}
			if fails[ev.Version].Load() {
				fails[ev.Version].Store(len(events) > 1)
				return errors.New("not now")
			}
		}
		return err
	}), inbox.Config{}))
	e.wantMarkersInOrder(t, len(fails))
}

// countedConn counts requests: pgx writes once for each round trip.
type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(data []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(data)
}

func TestRoundTripsFromOneHandlerToTheNext(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	for way, url := range map[string]string{"direct": e.url, "pooled": testkit.PgBouncer(t, e.url, "default_pool_size = 1") + unprepared} {
		var writes atomic.Int64
		config := e.pool(t, url).Config()
		dial := config.ConnConfig.DialFunc
		config.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			return countedConn{conn, &writes}, err
		}
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		for kind, want := range map[string]int64{"pgx": 2, "sql": 3, "pgx batch": 3, "sql batch": 4} {
			for _, aggregates := range [][]string{{"a"}, {"b", "c", "d"}} {
				var trips []int64
				drain(t, e.consumerOn(t, storeOf(t, kind, pool, func(_ context.Context, _ []*inbox.Event, err error) error {
					trips = append(trips, writes.Swap(0))
					return err
				}), inbox.Config{Name: way + kind, BatchSize: 2}), versions(14, aggregates...)...)
				if slices.Sort(trips); trips[len(trips)/2] != want { // the first ones also prepare statements
					t.Errorf("%s, %s, %v: %v round trips, want %d", way, kind, aggregates, trips, want)
				}
			}
		}
	}
}
