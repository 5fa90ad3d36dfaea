// Command consumer applies the stream OUTBOX with the package inbox: consumer POSTGRES_URL NATS_URL [SUBJECT...]. It records each event in
// the table applied. The upgrade tests build it with a released inbox and with today's.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: consumer POSTGRES_URL NATS_URL [SUBJECT...]")
		os.Exit(2)
	}
	if err := run(context.Background(), os.Args[1], os.Args[2], os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, postgresURL, natsURL string, subjects []string) error {
	pool, err := pgxpool.New(ctx, postgresURL)
	if err != nil {
		return err
	}
	defer pool.Close()
	if _, err := pool.Exec(ctx, inbox.Schema); err != nil {
		return err
	}
	conn, err := nats.Connect(natsURL)
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	consumer, err := inbox.New(js, inbox.Pgx(pool, apply), inbox.Config{Name: "ledger", Stream: "OUTBOX", Subjects: subjects})
	if err != nil {
		return err
	}
	if _, err := consumer.Retry(ctx); err != nil {
		return err
	}
	return consumer.Run(ctx)
}

func apply(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
	_, err := tx.Exec(ctx, "INSERT INTO applied (msg_id, aggregate_type, aggregate_id) VALUES ($1, $2, $3)", e.ID, e.AggregateType, e.AggregateID)
	return err
}
