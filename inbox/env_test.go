package inbox_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

// env is a test environment: a stream, and a database with the consumer's tables and the table effect, which the handlers write.
type env struct {
	url    string
	js     jetstream.JetStream
	server *natstest.Server

	partitions int // of the instances that startInstance starts
}

func newEnv(t testing.TB, config jetstream.StreamConfig) *env {
	t.Helper()
	return newEnvOn(t, testkit.SharedPostgres(t), natstest.Start(t, nil), config)
}

func newEnvOn(t testing.TB, pg *testkit.PG, server *natstest.Server, config jetstream.StreamConfig) *env {
	t.Helper()
	return newEnvIn(t, pg.PlainDatabase(t), server, config)
}

func newEnvIn(t testing.TB, url string, server *natstest.Server, config jetstream.StreamConfig) *env {
	t.Helper()
	e := &env{url: url, server: server}
	testkit.Exec(t, e.url, inbox.Schema)
	testkit.Exec(t, e.url, `CREATE TABLE effect (n bigserial PRIMARY KEY, aggregate text, event text, version bigint, late text)`)
	conn, err := nats.Connect(server.URL(), nats.MaxReconnects(-1), nats.ReconnectWait(20*time.Millisecond), nats.Timeout(testkit.Patience(5*time.Second)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	if e.js, err = jetstream.New(conn); err != nil {
		t.Fatal(err)
	}
	e.createStream(t, config)
	return e
}

// createStream creates the stream OUTBOX. Its duplicate window is short, so that tests can store copies of a message.
func (e *env) createStream(t testing.TB, config jetstream.StreamConfig) {
	t.Helper()
	config.Name, config.Subjects, config.Duplicates = "OUTBOX", []string{"outbox.>"}, 100*time.Millisecond
	if _, err := e.js.CreateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
}

// message returns the message of an event, as the bridge publishes it.
func message(aggregate string, version int) *nats.Msg {
	return &nats.Msg{
		Subject: "outbox.order." + aggregate, Data: fmt.Appendf(nil, `{"version":%d}`, version),
		Header: nats.Header{
			"Nats-Msg-Id":             {fmt.Sprintf("app/public.outbox/%s-%d", aggregate, version)},
			"Tidegate-Id":             {fmt.Sprintf("%s-%d", aggregate, version)},
			"Tidegate-Event-Type":     {"OrderChanged"},
			"Tidegate-Aggregate-Type": {"order"}, "Tidegate-Aggregate-Id": {aggregate},
			"Tidegate-Version":      {fmt.Sprint(version)},
			"Tidegate-Committed-At": {time.Now().UTC().Format(time.RFC3339Nano)},
		},
	}
}

// publish stores messages. While a server starts, it tries again, which may store a message twice.
func (e *env) publish(t testing.TB, messages ...*nats.Msg) {
	t.Helper()
	// A message on the connection to a stopped server would wait for its whole timeout.
	testkit.Eventually(t, time.Minute, func() bool { return e.js.Conn().FlushTimeout(time.Second) == nil }, "the server answers")
	for _, m := range messages {
		testkit.Eventually(t, time.Minute, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(10*time.Second)) // a slow answer must not cause a second copy
			defer cancel()
			_, err := e.js.PublishMsg(ctx, m)
			return err == nil
		}, "%s is stored", m.Subject)
	}
}

func (e *env) pool(t testing.TB, url string) *pgxpool.Pool {
	t.Helper()
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	config.MaxConns = 10
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// record is a handler that inserts a row into the table effect.
func record(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
	_, err := tx.Exec(ctx, "INSERT INTO effect (aggregate, event, version, late) VALUES ($1, $2, $3, $4)", e.AggregateID, e.ID, e.Version, e.Late)
	return err
}

func (e *env) consumer(t testing.TB, cfg inbox.Config, handle inbox.PgxHandler) *inbox.Consumer {
	t.Helper()
	return e.consumerOn(t, inbox.Pgx(e.pool(t, e.url), handle), cfg)
}

func (e *env) consumerOn(t testing.TB, store inbox.Store, cfg inbox.Config) *inbox.Consumer {
	t.Helper()
	cfg.Name, cfg.Stream = cmp.Or(cfg.Name, "billing"), "OUTBOX"
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
	c, err := inbox.New(e.js, store, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c.UseShortIntervals()
}

// start runs a consumer until stop is called or the test ends.
func start(t testing.TB, c *inbox.Consumer) (stop func()) {
	t.Helper()
	return startIn(context.Background(), t, c)
}

// startIn runs a consumer with the values of ctx, until stop is called or the test ends.
func startIn(ctx context.Context, t testing.TB, c *inbox.Consumer) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		if err := c.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	stop = func() { cancel(); group.Wait() }
	t.Cleanup(stop)
	return stop
}

func (e *env) effects(t testing.TB) int {
	return testkit.Value[int](t, e.url, "SELECT count(*)::int FROM effect")
}
