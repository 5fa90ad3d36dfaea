package inbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/inbox"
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

// This example exports numbers to Prometheus. Alert when inbox_parked_events is not 0, and when inbox_lag_messages grows.
func ExampleConsumer_Stats() {
	_, pool, js, end := application()
	defer end()
	billing, err := inbox.New(js, inbox.Pgx(pool, record), inbox.Config{Name: "billing", Stream: "OUTBOX"})
	if err != nil {
		log.Fatal(err)
	}

	registry := prometheus.NewRegistry() // or prometheus.DefaultRegisterer
	gauge := func(name, help string, value func(inbox.Stats) float64) {
		registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return value(billing.Stats()) }))
	}
	gauge("inbox_lag_messages", "Messages in the stream that are not applied.", func(s inbox.Stats) float64 { return float64(s.Lag) })
	gauge("inbox_parked_events", "Events that failed.", func(s inbox.Stats) float64 { return float64(s.Parked) })
	gauge("inbox_problem", "1 while this instance can neither apply events nor take over.", func(s inbox.Stats) float64 {
		if s.Problem != "" {
			return 1
		}
		return 0
	})
	registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "inbox_handled_total", Help: "Events that were applied."},
		func() float64 { return float64(billing.Stats().Handled) }))

	families, err := registry.Gather()
	if err != nil {
		log.Fatal(err)
	}
	for _, family := range families {
		fmt.Println(family.GetName())
	}
	// Output:
	// inbox_handled_total
	// inbox_lag_messages
	// inbox_parked_events
	// inbox_problem
}

// Many invoices are written in one transaction. docs/consumers.md shows the same code.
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
