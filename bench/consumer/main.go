// Command consumer is the application that bench/drain measures: it inserts a row into the table effect for each event of the stream
// OUTBOX.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
)

const insertEffect = "INSERT INTO effect (instance, id, aggregate, subject, committed) "

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "consumer:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	postgresURL, natsURL := flag.String("postgres", "", "URL of PostgreSQL"), flag.String("nats", "", "URL of NATS")
	batches, subject := flag.Bool("batches", false, "use a batch handler"), flag.String("subject", "outbox.>", "the subjects to read, separated by spaces")
	workers := flag.Int("workers", 8, "events that are handled at once")
	if flag.Parse(); *postgresURL == "" || *natsURL == "" {
		return errors.New("-postgres and -nats are required")
	}
	config, err := pgxpool.ParseConfig(*postgresURL)
	if err != nil {
		return err
	}
	config.MinConns, config.MaxConns = int32(*workers+1), int32(*workers+1)
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}
	defer pool.Close()
	if _, err := pool.Exec(ctx, inbox.Schema); err != nil {
		return err
	}
	conn, err := nats.Connect(*natsURL)
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	store := inbox.Pgx(pool, apply)
	if *batches {
		store = inbox.PgxBatch(pool, applyAll)
	}
	consumer, err := inbox.New(js, store, inbox.Config{Name: "bench", Stream: "OUTBOX", Subjects: strings.Fields(*subject), Workers: *workers})
	if err != nil {
		return err
	}
	return consumer.Run(ctx)
}

func apply(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
	_, err := tx.Exec(ctx, insertEffect+"VALUES ($1, $2, $3, $4, $5)", os.Getpid(), e.ID, e.AggregateID, e.Subject, e.CommittedAt)
	return err
}
