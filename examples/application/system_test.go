package shop_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/bridge"
)

// The names of slots are unique in a server, so each test names its slot after its database.
const configuration = `
source: {name: shop, kind: %s}
slot: {name: %s, snapshot: publish}
postgres: {url: %q}
nats: {url: %q}`

// system is a test's own database, NATS server and bridge.
type system struct {
	url    string
	db     *sql.DB
	events jetstream.Consumer
}

// start makes a system on the PostgreSQL server at DATABASE_URL. kind is "poll", or "wal" for a slot.
func start(t *testing.T, kind string, migrate func(*testing.T, *system)) *system {
	t.Helper()
	name := "test_" + strings.ToLower(rand.Text())
	s := &system{url: createDatabase(t, name)}
	s.db = must(sql.Open("pgx", s.url))
	t.Cleanup(func() { s.db.Close() })
	migrate(t, s)

	natsURL := startNATS(t)
	conn := must(nats.Connect(natsURL))
	t.Cleanup(conn.Close)
	stream := must(must(jetstream.New(conn)).CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}}))
	s.events = must(stream.OrderedConsumer(t.Context(), jetstream.OrderedConsumerConfig{}))

	b := must(bridge.New(fmt.Sprintf(configuration, kind, name, s.url, natsURL), slog.New(slog.NewTextHandler(t.Output(), nil))))
	var running sync.WaitGroup
	running.Go(func() {
		if err := b.Run(t.Context()); err != nil { // the context ends just before the cleanup
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	return s
}

func createDatabase(t *testing.T, name string) string {
	t.Helper()
	ctx, at := context.Background(), must(url.Parse(os.Getenv("DATABASE_URL")))
	if at.Scheme == "" {
		t.Fatal("set DATABASE_URL to a PostgreSQL server in which tests may create databases")
	}
	admin := must(pgx.Connect(ctx, at.String()))
	must(admin.Exec(ctx, "CREATE DATABASE "+name))
	t.Cleanup(func() {
		defer admin.Close(ctx)
		// A slot goes with its database, but only once its walsender has ended.
		must(admin.Exec(ctx, `DO $$ BEGIN WHILE EXISTS (SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots
			WHERE database = '`+name+`' AND active OFFSET 0) LOOP PERFORM pg_sleep(0.01); END LOOP; END $$`))
		must(admin.Exec(ctx, "DROP DATABASE "+name+" WITH (FORCE)"))
	})
	at.Path = name
	return at.String()
}

func startNATS(t *testing.T) string {
	t.Helper()
	s := must(server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: t.TempDir(), NoSigs: true}))
	s.Start()
	t.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("nats-server has not started")
	}
	return s.ClientURL()
}

// next waits for the next event, and returns its subject and body.
func (s *system) next(t *testing.T) string {
	t.Helper()
	m, err := s.events.Next(jetstream.FetchMaxWait(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	return m.Subject() + " " + string(m.Data())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
