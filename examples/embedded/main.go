// Command embedded is a whole service in one program: it writes an order with its event, runs the bridge, and applies the event.
//
//	DATABASE_URL=postgres://… NATS_URL=nats://… go run ./examples/embedded
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/bridge"
	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/migrations"
	"github.com/tidegate-cdc/tidegate/outbox"
)

// A real service reads its tidegate.yaml, so that tidegate doctor and the other commands see the same text.
const configuration = `
source: {name: shop, kind: poll} # a slot needs a role with REPLICATION
postgres: {url: %q}
nats: {url: %q}
streams: [{name: SHOP}]
outboxes: [{table: public.outbox, kind: event, subject: "shop.{aggregate_type}.{aggregate_id}"}]`

const tables = `CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY); CREATE TABLE IF NOT EXISTS invoices (order_id text);`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	database, server := os.Getenv("DATABASE_URL"), os.Getenv("NATS_URL")
	must(migrations.Up(ctx, database, migrations.Options{})) // creates the outbox
	pool := must(pgxpool.New(ctx, database))
	must(pool.Exec(ctx, tables+inbox.Schema))
	js := must(jetstream.New(must(nats.Connect(server, nats.MaxReconnects(-1)))))

	b := must(bridge.New(fmt.Sprintf(configuration, database, server), slog.Default()))
	billing := must(inbox.New(js, inbox.Pgx(pool, bill), inbox.Config{Name: "billing", Stream: "SHOP"}))

	all, ctx := errgroup.WithContext(ctx) // the first error stops the others
	all.Go(func() error { return b.Run(ctx) })
	all.Go(func() error { return billing.Run(ctx) })
	all.Go(func() error { return placeOrder(ctx, pool, rand.Text()) })
	must(0, all.Wait())
}

// placeOrder writes an order and its event in one transaction.
func placeOrder(ctx context.Context, pool *pgxpool.Pool, id string) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "INSERT INTO orders VALUES ($1)", id); err != nil {
			return err
		}
		return outbox.Write(ctx, tx, outbox.Event{AggregateType: "order", AggregateID: id, Type: "OrderPlaced", Payload: map[string]int{"cents": 4999}})
	})
}

// bill applies an event. What it writes in tx takes effect once.
func bill(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
	log.Printf("billing order %s: %s", e.AggregateID, e.Data)
	_, err := tx.Exec(ctx, "INSERT INTO invoices VALUES ($1)", e.AggregateID)
	return err
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
