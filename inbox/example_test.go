package inbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/inbox/inboxprom"
)

// A service writes an invoice for each order. docs/consumers.md shows the same code.
func Example() {
	ctx, pool, js, end := application()
	defer end()

	if _, err := pool.Exec(ctx, inbox.Schema); err != nil { // once, in a migration
		log.Fatal(err)
	}
	billing, err := inbox.New(js, inbox.Pgx(pool, func(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
		_, err := tx.Exec(ctx, "INSERT INTO invoice (order_id, placed) VALUES ($1, $2)", e.AggregateID, e.Data)
		return err
	}), inbox.Config{Name: "billing", Stream: "OUTBOX", Subjects: []string{"outbox.order.*"}})
	if err != nil {
		log.Fatal(err)
	}
	if err := billing.Run(ctx); err != nil { // until ctx ends
		log.Fatal(err)
	}

	printInvoices(pool)
	// Output: order 4711: {"city": "Lima"}
}

// The handler is the same with database/sql. Here an event that no longer matters is skipped, by returning nil.
func ExampleSQL() {
	ctx, pool, js, end := application()
	defer end()
	db, err := sql.Open("pgx", pool.Config().ConnString())
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	store := inbox.SQL(db, func(ctx context.Context, tx *sql.Tx, e *inbox.Event) error {
		if e.Type != "OrderPlaced" {
			return nil
		}
		_, err := tx.ExecContext(ctx, "INSERT INTO invoice (order_id, placed) VALUES ($1, $2)", e.AggregateID, e.Data)
		return err
	})
	billing, err := inbox.New(js, store, inbox.Config{Name: "billing", Stream: "OUTBOX"})
	if err != nil {
		log.Fatal(err)
	}
	if err := billing.Run(ctx); err != nil {
		log.Fatal(err)
	}

	printInvoices(pool)
	// Output: order 4711: {"city": "Lima"}
}

// Package inboxprom exports these numbers to Prometheus.
func ExampleConsumer_Stats() {
	_, pool, js, end := application()
	defer end()
	billing, err := inbox.New(js, inbox.Pgx(pool, record), inbox.Config{Name: "billing", Stream: "OUTBOX"})
	if err != nil {
		log.Fatal(err)
	}
	prometheus.NewRegistry().MustRegister(inboxprom.NewCollector(billing))
	fmt.Println(billing.Stats().Active)
	// Output: false
}

// Many invoices are written in one transaction. README.md shows the same code.
func ExamplePgxBatch() {
	ctx, pool, js, end := application()
	defer end()

	store := inbox.PgxBatch(pool, func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
		var batch pgx.Batch
		for _, e := range events {
			batch.Queue("INSERT INTO invoice (order_id, placed) VALUES ($1, $2)", e.AggregateID, e.Data)
		}
		return tx.SendBatch(ctx, &batch).Close()
	})
	billing, err := inbox.New(js, store, inbox.Config{Name: "billing", Stream: "OUTBOX"})
	if err != nil {
		log.Fatal(err)
	}
	if err := billing.Run(ctx); err != nil {
		log.Fatal(err)
	}

	printInvoices(pool)
	// Output: order 4711: {"city": "Lima"}
}
