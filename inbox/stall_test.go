package inbox_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// newLimitedEnv returns an environment whose NATS server has these options.
func newLimitedEnv(t *testing.T, config jetstream.StreamConfig, options ...testkit.NATSOption) *env {
	t.Helper()
	e := &env{url: testkit.SharedPostgres(t).PlainDatabase(t), js: testkit.NATS(t, options...).JetStream(t)}
	testkit.Exec(t, e.url, inbox.Schema)
	e.createStream(t, config)
	return e
}

func TestBacklogOfLargeEventsKeepsTheConnection(t *testing.T) {
	t.Parallel()
	e := newLimitedEnv(t, jetstream.StreamConfig{Storage: jetstream.MemoryStorage}, testkit.NATSMaxPayload(2<<20), testkit.NATSConf("max_pending: 4MB"))
	var want []int64
	for version := 1; version <= 60; version++ {
		m := message("a", version)
		m.Data = make([]byte, version%4*600_000) // some are larger than a pull
		e.publish(t, m)
		want = append(want, int64(version))
	}
	var got collector
	start(t, got.consumer(t, e, inbox.Config{}))
	got.wait(t, want...)
	if n := e.js.Conn().Stats().Reconnects; n > 0 {
		t.Errorf("the server closed the connection %d times", n)
	}
}

func TestLimitsOnConsumersAreRespected(t *testing.T) {
	t.Parallel()
	e := newLimitedEnv(t, jetstream.StreamConfig{ConsumerLimits: jetstream.StreamConsumerLimits{InactiveThreshold: 5 * time.Second, MaxAckPending: 1}},
		testkit.NATSConf(`jetstream { store_dir: "`+t.TempDir()+`", limits { max_request_batch: 2, max_ack_pending: 1 } }`))
	for version := 1; version <= 5; version++ {
		e.publish(t, message("a", version))
	}
	var got collector
	start(t, got.consumer(t, e, inbox.Config{StartTime: time.Now().Add(-time.Hour)}))
	got.wait(t, 1, 2, 3, 4, 5)
}

// Each event is also the position from which the next start continues.
func TestEmptyEventWithAStatusHeaderIsApplied(t *testing.T) {
	t.Parallel()
	for _, direct := range []bool{false, true} {
		e := newEnv(t, jetstream.StreamConfig{AllowDirect: direct})
		var got collector
		var want []int64
		c := got.consumer(t, e, inbox.Config{StartTime: time.Now().Add(-time.Hour)})
		for i, status := range []string{"cancelled", "100", "404", "503", "409", "408"} {
			m := message("a", i+1)
			m.Data, m.Header["Status"] = nil, []string{status}
			e.publish(t, m)
			want = append(want, int64(i+1))
			stop := start(t, c)
			got.wait(t, want...)
			stop()
		}
		if n := c.Stats().Duplicates; n > 0 {
			t.Errorf("direct access %v: %d events were read again", direct, n)
		}
	}
}

func TestHandlerThatIgnoresItsContextIsReported(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	var log logBuffer
	hang, release := context.WithCancel(t.Context())
	defer release()
	c := e.consumer(t, inbox.Config{Timeout: time.Second, Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(ctx context.Context, tx pgx.Tx, event *inbox.Event) error {
		if event.AggregateID == "a" {
			<-hang.Done()
		}
		return record(ctx, tx, event)
	})
	e.publish(t, message("a", 1), message("a", 2), message("b", 1))
	start(t, c)
	testkit.Eventually(t, 20*time.Second, func() bool { return log.has("handler ignores its context") && c.Stats().Stalled == 1 }, "the handler is reported")
	e.waitApplied(t, "b", 1)
	release()
	e.waitApplied(t, "a", 1, 2)
	testkit.Eventually(t, 20*time.Second, func() bool { return c.Stats().Stalled == 0 }, "nothing is stalled")
}

func TestExhaustedPoolIsReported(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	pool := e.pool(t, e.url)
	for range pool.Config().MaxConns {
		conn, err := pool.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Release)
	}
	c := e.consumerOn(t, inbox.Pgx(pool, record), inbox.Config{Timeout: 100 * time.Millisecond})
	start(t, c)
	testkit.Eventually(t, 20*time.Second, func() bool { return c.Stats().Stalled == 1 }, "the start is reported")
}
