// Command http is tidegate-http, the predecessor of tidegate deliver. It runs the same code, with its own flags, variables and headers.
//
//	go build -o tidegate-http ./examples/http
//	./tidegate-http -name shipping -url http://127.0.0.1:8080/events -create-tables
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/deliver"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	s, err := readSettings(os.Args[1:])
	switch {
	case errors.Is(err, flag.ErrHelp):
	case err != nil:
		fmt.Fprintf(os.Stderr, "tidegate-http: %v; -h lists the flags\n", err)
		os.Exit(2)
	case s.printSchema:
		fmt.Print(inbox.Schema)
	default:
		if err := run(ctx, s); err != nil {
			fmt.Fprintln(os.Stderr, "tidegate-http:", err)
			os.Exit(1)
		}
	}
}

func run(ctx context.Context, s *settings) error {
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	app, err := deliver.NewApplication(s.app)
	if err != nil {
		return err
	}

	pool, err := connectPostgres(ctx, s, log)
	if err != nil {
		return err
	}
	defer pool.Close()
	conn, err := connectNATS(s)
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}

	s.inbox.Logger = log
	delivery, err := deliver.New(js, pool, app, s.inbox)
	if err != nil {
		return err
	}
	if s.listen != "" {
		named := log.With("consumer", s.inbox.Name)
		stop, err := serveMonitoring(ctx, s.listen, delivery, named)
		if err != nil {
			return err
		}
		defer stop()
	}

	err = delivery.Run(ctx)
	var refused *pgconn.PgError
	if errors.As(err, &refused) && refused.Code == "42P01" { // no such table
		return fmt.Errorf("%w: add -create-tables, or run the SQL of -print-schema", refused)
	}
	return err
}

func connectPostgres(ctx context.Context, s *settings, log *slog.Logger) (*pgxpool.Pool, error) {
	config, err := pgxpool.ParseConfig(s.databaseURL)
	if err != nil { // its text can quote a password
		return nil, errors.New("read -database-url: it is malformed, or names a file that cannot be read; write postgres://user:password@host/database")
	}
	config.MaxConns = deliver.Connections
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil || !s.createTables {
		return pool, err
	}
	if err := deliver.CreateTables(ctx, pool, log); err != nil {
		pool.Close()
		return nil, err
	}
	return pool, nil
}

func connectNATS(s *settings) (*nats.Conn, error) {
	options := []nats.Option{nats.Name(s.inbox.Name), nats.MaxReconnects(-1)}
	if s.natsCreds != "" {
		options = append(options, nats.UserCredentials(s.natsCreds))
	}
	if s.natsNKey != "" {
		option, err := nats.NkeyOptionFromSeed(s.natsNKey)
		if err != nil {
			return nil, fmt.Errorf("read -nats-nkey-file: %w", err)
		}
		options = append(options, option)
	}
	if s.natsCA != "" {
		options = append(options, nats.RootCAs(s.natsCA))
	}
	if s.natsCert != "" {
		options = append(options, nats.ClientCert(s.natsCert, s.natsKey))
	}
	conn, err := nats.Connect(s.natsURL, options...)
	var malformed *url.Error
	if errors.As(err, &malformed) { // its text quotes the password
		return nil, errors.New("read -nats-url: it is malformed; write nats://user:password@host:4222, and percent-encode the password")
	}
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}
	return conn, nil
}
