package inbox_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// instanceEnv is the environment variable with the URLs of PostgreSQL and NATS, and the number of partitions.
// If it is set, the test binary runs as an instance of a consumer.
const instanceEnv = "INBOX_TEST_INSTANCE"

func TestMain(m *testing.M) {
	if urls := os.Getenv(instanceEnv); urls != "" {
		if err := runInstance(urls); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	}
	testkit.Main(m)
}

// runInstance applies events until the process receives SIGTERM. Its handler sometimes fails.
func runInstance(urls string) error {
	var postgres, server string
	var partitions int
	if _, err := fmt.Sscan(urls, &postgres, &server, &partitions); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	config, err := pgxpool.ParseConfig(postgres)
	if err != nil {
		return err
	}
	config.MaxConns = 9
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}
	defer pool.Close()
	conn, err := nats.Connect(server, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond), nats.RetryOnFailedConnect(true))
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	store := inbox.Pgx(pool, unreliable)
	if rand.IntN(2) == 0 {
		store = inbox.PgxBatch(pool, func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
			for _, e := range events {
				if err := unreliable(ctx, tx, e); err != nil {
					return err
				}
			}
			return nil
		})
	}
	c, err := inbox.New(js, store, inbox.Config{
		Name: "billing", Stream: "OUTBOX", Partitions: partitions, Timeout: time.Second, Logger: slog.New(slog.NewTextHandler(os.Stdout, nil)),
	})
	if err != nil {
		return err
	}
	return c.UseShortIntervals().Run(ctx)
}

// unreliable records an event, and then returns an error or panics for 2 of 100 events.
func unreliable(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
	if err := record(ctx, tx, e); err != nil {
		return err
	}
	switch rand.IntN(100) {
	case 0:
		return errors.New("random error")
	case 1:
		panic("random panic")
	}
	return nil
}

func startInstance(t testing.TB, e *env) *testkit.Process {
	t.Helper()
	return testkit.Self(t).Start(t, testkit.Call{Env: map[string]string{instanceEnv: fmt.Sprintln(e.url, e.server.URL(), e.partitions)}})
}
