package transcripts_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const (
	atDatabase = " --url postgres://postgres@127.0.0.1:5432/shop"
	initialize = "tidegate init" + atDatabase + " --nats-url nats://127.0.0.1:4222"
	streaming  = `"msg":"streaming"`
	caughtUp   = `"backlog": \{\s+"rows": 0`
	// configured looks at the slot more often than the default does, so that the stories are quick.
	configured = `postgres: {url: "postgres://postgres@127.0.0.1:5432/shop"}
nats: {url: "nats://127.0.0.1:4222"}
monitor: {interval: 1s}
`
)

func id(n int) string { return fmt.Sprintf("00000000-0000-0000-0000-%012d", n) }

// events writes one event for each of some orders.
func (s *session) events(from, to int) {
	s.t.Helper()
	for n := from; n <= to; n++ {
		s.sql(fmt.Sprintf(`INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ('%s', 'order', '%d', 'OrderPlaced', '{"cents": 4999}')`, id(n), n))
	}
}

// publishing returns a bridge that has published three events.
func (s *session) publishing(more string) *testkit.Process {
	s.t.Helper()
	s.quietly("tidegate migrate up" + atDatabase)
	s.write("tidegate.yaml", configured+more)
	bridge := s.start(streaming)
	s.events(1, 3)
	s.quietly("tidegate verify")
	return bridge
}

func (s *session) limitWAL(size string) {
	s.t.Helper()
	s.sql("ALTER SYSTEM SET max_slot_wal_keep_size = '" + size + "'")
	s.sql("SELECT pg_reload_conf()")
}

func TestFirstStart(t *testing.T) {
	tell(t, "first-start", func(s *session) {
		s.do("tidegate version")
		s.do("tidegate stauts")
		s.do("tidegate doctor")
		s.do(initialize + " --output empty.yaml")
		s.do("tidegate migrate status" + atDatabase)
		s.do("tidegate migrate up" + atDatabase)
		s.do("tidegate migrate up" + atDatabase)
		s.do("tidegate migrate sql extra")
		s.do(initialize + " --role tidegate --password-file tidegate.password")
		s.do(initialize)
		s.do("tidegate init --sql --output grants.sql")
		s.do("tidegate doctor")
		s.sql(s.quietly("tidegate init --sql"))
		s.do("tidegate config check")
		s.do("tidegate config check --slot Shop")
		s.do("tidegate config show --log-level loud")
		s.do("tidegate doctor")
		s.do("tidegate status")
		s.do("tidegate recover")
		s.do("tidegate demo --source logs")
		s.do("tidegate console now")
		s.do("tidegate area --bbox 13.40,52.51,13.41,52.52")
		s.do("tidegate area --bbox 13.40,52.51,13.41,52.52 --subject 'geo.*.*.{h3}' --resolution 6")
	})
}

func TestHealthy(t *testing.T) {
	tell(t, "healthy", func(s *session) {
		s.publishing("")
		s.await(caughtUp)
		s.look("tidegate status")
		s.look("tidegate status --ready")
		s.look("tidegate monitor --once")
		s.do("tidegate verify")
		s.do("tidegate explain " + id(1))
		s.do("tidegate explain " + id(9))
		s.do("tidegate explain order/1")
		s.do("tidegate explain --aggregate order/9")
		s.do("tidegate parked")
		s.do("tidegate recover")
		s.do("tidegate maintain")
		s.do("tidegate replay --redeliver --aggregate order/1 --dry-run")
		s.do("tidegate replay --redeliver --aggregate order/1")
		s.sql("UPDATE outbox SET created_at = created_at - interval '9 days' WHERE aggregate_id = '1'")
		s.write("keep.yaml", configured+"retention: {keep: 8d}")
		s.do("tidegate maintain --config keep.yaml --dry-run")
		s.do("tidegate maintain --config keep.yaml")
	})
}

func TestParkedRow(t *testing.T) {
	tell(t, "parked-row", func(s *session) {
		s.publishing("")
		s.sql(`INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES
			('` + id(4) + `', 'order', '1', 'ReceiptScanned', jsonb_build_object('scan', repeat('x', 2000000))), ('` + id(5) + `', 'order', '1', 'OrderPaid', '{}')`)
		s.await(`"parked_rows": 2.*` + caughtUp)
		s.look("tidegate status")
		s.look("tidegate parked list")
		s.do("tidegate parked show public.outbox:" + id(4))
		s.do("tidegate explain " + id(5))
		s.do("tidegate explain --aggregate order/1")
		s.do("tidegate verify")
		s.do("tidegate parked retry --all --timeout 1m")
		s.do("tidegate parked discard --all")
		s.do("tidegate parked discard --all --yes --timeout 1m")
		s.do("tidegate parked forget --all --yes --timeout 1m")
	})
}

func TestLostSlot(t *testing.T) {
	tell(t, "lost-slot", func(s *session) {
		env.Stop(s.t, s.publishing(""))
		s.events(4, 5)
		s.do("tidegate status")
		s.limitWAL("1MB")
		(&env.System{URL: s.url}).LoseSlot(s.t)
		s.limitWAL("10GB")
		s.do("tidegate status")
		s.do("tidegate monitor --once")
		s.do("tidegate run")
		s.do("tidegate verify")
		s.do("tidegate replay --dry-run")
		s.do("tidegate recover")
		s.do("tidegate recover --yes")
	})
}

func TestManyTables(t *testing.T) {
	tell(t, "many-tables", func(s *session) {
		const tenants = 6
		s.quietly("tidegate migrate up" + atDatabase)
		outboxes, tables := "outboxes:\n", "tables:\n"
		for i := 1; i <= tenants; i++ {
			s.sql(fmt.Sprintf(`CREATE SCHEMA t%d; CREATE TABLE t%[1]d.outbox (LIKE outbox INCLUDING ALL);
				CREATE TABLE layer%[1]d (id int PRIMARY KEY); INSERT INTO layer%[1]d VALUES (1), (2)`, i))
			outboxes += fmt.Sprintf("  - {table: t%d.outbox, subject: 'tenant.t%[1]d.{aggregate_id}'}\n", i)
			tables += fmt.Sprintf("  - {table: public.layer%d, columns: []}\n", i)
		}
		s.write("tidegate.yaml", configured+"slot: {snapshot: publish}\n"+outboxes+tables)
		event := func(tenant, n int) {
			s.sql(fmt.Sprintf(`INSERT INTO t%d.outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ('%s', 'order', '1', 'OrderPlaced', '{}')`, tenant, id(n)))
		}

		bridge := s.start(streaming)
		s.await(fmt.Sprintf(`("last_copy".*){%d}`, tenants))
		for i := 1; i <= tenants; i++ {
			event(i, i)
		}
		s.do("tidegate verify")
		s.do("tidegate recover")

		env.Stop(s.t, bridge)
		s.await(`"active": false`)
		s.sql("SELECT pg_drop_replication_slot('tidegate')")
		event(4, 7)
		s.do("tidegate verify")
		for i := 1; i <= tenants; i++ {
			event(i, 10+i)
		}
		s.do("tidegate recover")
		s.do("tidegate recover --yes")
	})
}

func TestDeletedStream(t *testing.T) {
	tell(t, "deleted-stream", func(s *session) {
		env.Stop(s.t, s.publishing(""))
		if err := s.nats.JetStream(s.t).DeleteStream(s.t.Context(), "OUTBOX"); err != nil {
			s.t.Fatal(err)
		}
		s.do("tidegate run")
		s.do("tidegate recover")
		s.do("tidegate accept")
		s.do("tidegate accept --yes")
		s.start(streaming)
		s.do("tidegate verify --all")
		s.do("tidegate verify --all --repair")
	})
}

func TestAlteredPublication(t *testing.T) {
	tell(t, "altered-publication", func(s *session) {
		env.Stop(s.t, s.publishing(""))
		s.sql("ALTER PUBLICATION tidegate DROP TABLE outbox")
		s.events(4, 5)
		s.sql("ALTER PUBLICATION tidegate ADD TABLE outbox")
		s.do("tidegate run")
		s.quietly("tidegate accept --yes")
		s.start(streaming)
		s.await(`"gap".*` + caughtUp)
		s.look("tidegate status")
		s.do("tidegate recover")
		s.do("tidegate recover --yes")
	})
}

func TestFailingConsumer(t *testing.T) {
	tell(t, "failing-consumer", func(s *session) {
		s.publishing("")
		s.do("tidegate consumers")
		js := s.nats.JetStream(s.t)
		if _, err := js.CreateConsumer(s.t.Context(), "OUTBOX", jetstream.ConsumerConfig{Durable: "invoices", FilterSubject: "outbox.invoice.*"}); err != nil {
			s.t.Fatal(err)
		}
		s.failOnOrder2(js)
		s.do("tidegate consumers")
		s.do("tidegate explain " + id(2))
		s.do("tidegate explain --aggregate order/2")
		s.do("tidegate consumers show billing 1")
		s.do("tidegate consumers retry billing 1")
		s.do("tidegate consumers discard billing 1 --yes")
		s.do("tidegate consumers show invoices")
		s.do("tidegate consumers forget billing")
		s.do("tidegate consumers forget billing --yes")
	})
}

// failOnOrder2 runs an inbox until it has applied two events and parked one.
func (s *session) failOnOrder2(js jetstream.JetStream) {
	s.t.Helper()
	s.sql(inbox.Schema)
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	pool, err := pgxpool.New(ctx, s.url)
	if err != nil {
		s.t.Fatal(err)
	}
	defer pool.Close()
	billing, err := inbox.New(js, inbox.Pgx(pool, func(_ context.Context, _ pgx.Tx, e *inbox.Event) error {
		return map[string]error{"2": errors.New("the customer has no address")}[e.AggregateID]
	}), inbox.Config{Name: "billing", Stream: "OUTBOX", Attempts: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		s.t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- billing.Run(ctx) }()
	testkit.Eventually(s.t, time.Minute, func() bool { return billing.Stats().Handled == 2 && billing.Stats().Parked == 1 }, "an event is parked")
	stop()
	if err := <-ended; err != nil {
		s.t.Fatal(err)
	}
}

func TestFirstDelivery(t *testing.T) {
	tell(t, "first-delivery", func(s *session) {
		const deliver = "tidegate deliver shipping --to http://127.0.0.1:8080/events"
		s.do(deliver)
		env.Stop(s.t, s.publishing(""))
		s.do("tidegate deliver shipping")
		s.do(deliver)
	})
}

func TestRemoval(t *testing.T) {
	tell(t, "removal", func(s *session) {
		bridge := s.publishing("")
		s.do("tidegate remove")
		env.Stop(s.t, bridge)
		s.do("tidegate remove")
		s.do("tidegate remove --yes shop --stream OUTBOX")
		s.do("tidegate remove --yes shop --stream OUTBOX --force")
		s.do("tidegate remove")
	})
}

func TestWithoutJetStream(t *testing.T) {
	tell(t, "without-jetstream", func(s *session) {
		s.nats.Reconfigure(s.t, testkit.NATSConf("jetstream: false"))
		s.nats.Restart(s.t)
		s.quietly("tidegate migrate up" + atDatabase)
		s.write("tidegate.yaml", configured)
		s.do("tidegate run")
		s.do("tidegate doctor")
	})
}

func TestServersAreDown(t *testing.T) {
	tell(t, "servers-down", func(s *session) {
		s.publishing("")
		s.await(caughtUp)
		s.nats.Stop(s.t)
		s.await(`"what": "nats"`)
		s.look("tidegate status")
		s.do("tidegate parked")
		s.write("away.yaml", strings.Replace(configured, "5432", "1", 1))
		s.do("tidegate status --config away.yaml --bridge 127.0.0.1:1")
		s.do("tidegate doctor --config away.yaml")
		s.do("tidegate explain --config away.yaml 1")
		s.do("tidegate migrate up --url postgres://postgres@127.0.0.1:1/shop")
		s.write("stranger.yaml", strings.Replace(configured, "postgres@", "stranger@", 1))
		s.do("tidegate verify --config stranger.yaml")
		s.do("tidegate status --ready --bridge https://127.0.0.1:1")
	})
}

func TestTakeoverByPolling(t *testing.T) {
	tell(t, "takeover", func(s *session) {
		s.sql(`CREATE TABLE events (id serial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb,
				status text NOT NULL DEFAULT 'pending', last_error text);
			INSERT INTO events (aggregate_type, aggregate_id, event_type, payload, status)
				SELECT 'order', '1', 'OrderPlaced', '{}', unnest(ARRAY['sent', 'sent', 'pending', 'pending', 'dead', 'pending '])`)
		s.do(initialize + " --outbox events --source-kind poll")
		testkit.AddNoColumn(s.t, filepath.Join(s.dir, "tidegate.yaml"))
		s.sql(s.quietly("tidegate init --sql"))
		s.do("tidegate run")
		s.do("tidegate accept --yes")
		s.do("tidegate doctor")
		s.do("tidegate status")
		s.start(`"msg":"polling"`)
		s.await(caughtUp)
		s.look("tidegate status")
		s.do("tidegate verify")
	})
}

func TestTables(t *testing.T) {
	tell(t, "tables", func(s *session) {
		s.sql("CREATE TABLE products (id int PRIMARY KEY, name text); INSERT INTO products VALUES (1, 'Rope'), (2, 'Anchor'); CREATE TABLE visits (page text)")
		s.do(initialize + " --table visits")
		s.do(initialize + " --table products")
		s.sql(s.quietly("tidegate init --sql"))
		s.start("existing rows copied")
		s.await(`"last_copy".*`)
		s.do("tidegate snapshot products")
		s.do("tidegate snapshot visits")
		s.await(`"last_copy".*tidegate snapshot`)
		s.look("tidegate status")
		s.do("tidegate explain public.products:1")
		s.quietly("tidegate migrate up" + atDatabase)
		s.do("tidegate migrate capture products --columns name" + atDatabase)
		s.do("tidegate migrate capture products --remove" + atDatabase)
		s.sql(`CREATE SCHEMA port; CREATE TABLE port.boats (id int PRIMARY KEY, name text); CREATE TABLE port.crew (id int PRIMARY KEY, name text, password text);
			CREATE TABLE port.log (line text); CREATE UNLOGGED TABLE port.cache (id int PRIMARY KEY); CREATE TABLE port.outbox (LIKE outbox INCLUDING ALL)`)
		s.do(initialize + " -o port.yaml --table 'port.*'")
		s.do(initialize + " -o other.yaml --table 'prot.*'")
	})
}

func TestEveryCommandHasATranscript(t *testing.T) {
	page, err := os.ReadFile("../../docs/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob("testdata/*.pipe.txt") // the pattern is valid
	var all []string
	for _, file := range files {
		all = append(all, transcriptsIn(t, file)...)
	}
	for _, command := range regexp.MustCompile(`(?m)^## (tidegate .*)`).FindAllStringSubmatch(string(page), -1) {
		if !regexp.MustCompile(`(?m)^\$ ` + command[1] + `\b`).MatchString(strings.Join(all, "")) {
			t.Errorf("%s has no transcript", command[1])
		}
	}
}

func TestHelpFitsTheTerminal(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	s := newSession(t, true)
	for _, command := range regexp.MustCompile(`(?m)^## (tidegate.*)`).FindAllStringSubmatch("## tidegate\n"+string(page), -1) {
		help, _ := s.run(command[1]+" --help", true)
		if long := regexp.MustCompile(`.{101,}`).FindString(help); long != "" || !strings.Contains(help, "Usage:") {
			t.Errorf("%s --help has the line %q", command[1], long)
		}
	}
}
