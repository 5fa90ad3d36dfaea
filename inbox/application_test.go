package inbox_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// exampleTB is a testing.TB for examples, so that they can use the helpers of tests.
type exampleTB struct {
	testing.TB // nil: an example needs only the methods below
	cleanups   []func()
}

func (*exampleTB) Helper()                        {}
func (*exampleTB) Name() string                   { return "Example" }
func (*exampleTB) Failed() bool                   { return false }
func (*exampleTB) Context() context.Context       { return context.Background() }
func (*exampleTB) Fatal(args ...any)              { log.Panic(args...) }
func (*exampleTB) Fatalf(format string, a ...any) { log.Panicf(format, a...) }
func (*exampleTB) Errorf(format string, a ...any) { log.Panicf(format, a...) }
func (tb *exampleTB) Cleanup(f func())            { tb.cleanups = append(tb.cleanups, f) }
func (tb *exampleTB) TempDir() string {
	dir, err := os.MkdirTemp("", "tidegate-example-")
	if err != nil {
		log.Panic(err)
	}
	tb.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// application returns the connections of an example, with one order in the stream. ctx ends as soon as the example has written an invoice.
func application() (ctx context.Context, pool *pgxpool.Pool, js jetstream.JetStream, end func()) {
	t := &exampleTB{}
	e := newEnv(t, jetstream.StreamConfig{})
	testkit.Exec(t, e.url, "CREATE TABLE invoice (order_id text PRIMARY KEY, placed jsonb)")
	order := message("4711", 1)
	order.Data = []byte(`{"city": "Lima"}`)
	order.Header.Set("Tidegate-Event-Type", "OrderPlaced")
	e.publish(t, order)
	ctx, stop := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		defer stop()
		testkit.Eventually(t, time.Minute, func() bool {
			return ctx.Err() != nil || testkit.Value[bool](t, e.url, "SELECT EXISTS (SELECT FROM invoice)")
		}, "there is an invoice")
	})
	return ctx, e.pool(t, e.url), e.js, func() {
		stop()
		watching.Wait()
		for _, cleanup := range slices.Backward(t.cleanups) {
			cleanup()
		}
	}
}

func printInvoices(pool *pgxpool.Pool) {
	var id, placed string
	if err := pool.QueryRow(context.Background(), "SELECT order_id, placed FROM invoice").Scan(&id, &placed); err != nil {
		log.Panic(err)
	}
	fmt.Printf("order %s: %s\n", id, placed)
}
