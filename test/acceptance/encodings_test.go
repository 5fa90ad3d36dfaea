package acceptance_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// encoded is a word in a database with an encoding: as an SQL literal, as it is published, and within the JSON of a published table.
type encoded struct{ encoding, literal, word, inJSON string }

var encodings = []encoded{
	{"LATIN1", `E'F\xe4hre'`, "Fähre", "Fähre"},
	{"WIN1252", `E'F\xe4hre\x80'`, "Fähre€", "Fähre€"},
	{"SQL_ASCII", `E'F\xe4hre'`, "F\xe4hre", "F\uFFFDhre"},
}

const encodedConfig = `
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: 100ms}]
`

func TestEveryPathKeepsTheTextOfEveryEncoding(t *testing.T) {
	t.Parallel()
	for _, e := range encodings {
		if e.encoding == "LATIN1" && !testkit.IsLong() { // WIN1252 is converted in the same way
			continue
		}
		for name, path := range map[string]func(*encodedSystem, *testing.T){
			"slot":    func(s *encodedSystem, t *testing.T) { s.publishOutbox(t, "wal") },
			"polling": func(s *encodedSystem, t *testing.T) { s.publishOutbox(t, "poll") },
			"table":   (*encodedSystem).publishTable,
		} {
			t.Run(e.encoding+"/"+name, func(t *testing.T) {
				t.Parallel()
				pg := testkit.SharedPostgres(t)
				s := &encodedSystem{system{pg: pg, url: pg.EncodedDatabase(t, e.encoding), nats: testkit.NATS(t, testkit.NATSMaxPayload(64<<10)), bin: testkit.Binary(t)}, e}
				s.js = s.nats.JetStream(t)
				s.config = testkit.ConfigText(t, encodedConfig, map[string]string{"PG": s.url, "NATS": s.nats.URL()})
				path(s, t)
			})
		}
	}
}

type encodedSystem struct {
	system
	encoded
}

// exec runs SQL in which WORD is the literal.
func (s *encodedSystem) exec(t *testing.T, sql string) {
	t.Helper()
	testkit.Exec(t, s.url, strings.ReplaceAll(sql, "WORD", s.literal))
}

func (s *encodedSystem) bridge(t *testing.T, c change) *testkit.Process {
	t.Helper()
	p := s.bin.Start(t, testkit.Call{Args: []string{"run"}, Config: s.config, Env: c})
	p.WaitReady(t, time.Minute)
	return p
}

func (s *encodedSystem) succeed(t *testing.T, args ...string) string {
	t.Helper()
	code, out := s.bin.Run(t, time.Minute, testkit.Call{Args: args, Config: s.config})
	if code != 0 {
		t.Fatalf("%q ended with %d: %s", args, code, out)
	}
	return out
}

func (s *encodedSystem) awaitSequence(t *testing.T, n uint64) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() bool { return s.messages(t) >= n }, "%d messages were stored", n)
}

func (s *encodedSystem) publishOutbox(t *testing.T, kind string) {
	t.Helper()
	s.exec(t, `CREATE TABLE outbox (id text PRIMARY KEY, seq bigint GENERATED ALWAYS AS IDENTITY, aggregate_type text, aggregate_id text,
		event_type text, payload jsonb, headers jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`)
	s.config += "source: {name: app, kind: " + kind + "}\n"
	if kind == "wal" {
		s.config += fmt.Sprintf("slot: {name: %s, publication: outbox, snapshot: publish}\n", s.slot(t))
	}
	s.config += "outboxes: [{table: public.outbox}]\n"
	insert := func(n int, header string) {
		s.exec(t, fmt.Sprintf(`INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, headers)
			VALUES (WORD || %d, WORD, WORD, WORD, to_jsonb(WORD::text), jsonb_build_object('%s', WORD::text))`, n, header))
	}
	insert(1, "by") // older than the first start
	p := s.bridge(t, nil)
	insert(2, "by")
	insert(3, "by")
	s.awaitSequence(t, 3)
	insert(4, "Nats-Rollup")
	s.awaitParked(t, 1)
	stop(t, p)

	insert(5, "by")
	p = s.bridge(t, outboxes(`[{"table": "public.outbox", "columns": {"headers": ""}}]`))
	s.succeed(t, "parked", "retry", "--all")
	s.awaitSequence(t, 5)
	stop(t, p)

	p = s.bridge(t, nil)
	if err := must(s.js.Stream(t.Context(), "OUTBOX")).DeleteMsg(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	s.succeed(t, "verify", "--repair")
	s.succeed(t, "verify")
	if out := s.succeed(t, "explain", s.word+"2"); !contains(out, "repair") {
		t.Errorf("explain does not find the repaired row: %s", out)
	}
	stop(t, p)

	var got []string
	for _, e := range s.consume(t, 5) {
		got = append(got, strings.Join([]string{e.Header.Get("Tidegate-Id"), e.AggregateType, e.AggregateID, e.Type, string(e.Data), e.Header.Get("by")}, " "))
	}
	want := strings.ReplaceAll(`W1 W W W "W" W|W3 W W W "W" W|W4 W W W "W" |W5 W W W "W" |W2 W W W "W" W`, "W", s.word)
	if strings.Join(got, "|") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func (s *encodedSystem) publishTable(t *testing.T) {
	t.Helper()
	const rows = 200
	s.exec(t, fmt.Sprintf(`CREATE TABLE berths (code text PRIMARY KEY, name text); ALTER TABLE berths REPLICA IDENTITY FULL;
		INSERT INTO berths SELECT WORD || to_char(n, 'FM000'), WORD FROM generate_series(1, %d) n`, rows))
	s.config += fmt.Sprintf("source: {name: app}\nslot: {name: %s, publication: berths, snapshot: skip}\npublish: {max_row: 1MiB}\n", s.slot(t)) +
		"tables: [{table: public.berths, columns: [name]}]\n"
	p := s.bridge(t, nil)
	limit := func(messages int64) {
		config := must(s.js.Stream(t.Context(), "OUTBOX")).CachedInfo().Config
		config.MaxMsgs = messages
		must(s.js.UpdateStream(t.Context(), config))
	}
	limit(50) // the copy is interrupted while the stream is full
	command := s.bin.Start(t, testkit.Call{Args: []string{"snapshot", "public.berths"}, Config: s.config})
	s.awaitSequence(t, 50)
	p.Kill(t)
	limit(-1)
	p = s.bridge(t, nil)
	if code := command.Wait(t, time.Minute); code != 0 {
		t.Fatalf("snapshot ended with %d", code)
	}

	s.exec(t, "UPDATE berths SET name = repeat(WORD, 300000) WHERE code = WORD || '007'")
	s.awaitParked(t, 1)
	stop(t, p)
	s.exec(t, "UPDATE berths SET name = WORD || '!' WHERE code = WORD || '007'")
	p = s.bridge(t, nil)
	s.awaitParked(t, 2)
	s.succeed(t, "parked", "retry", "--all")
	s.awaitSequence(t, rows+4)
	stop(t, p)

	var got, want []string
	for _, e := range s.consume(t, rows+4) {
		if e.Marker == "" {
			got = append(got, fmt.Sprint(e.AggregateID, contains(string(e.Data), `"`+s.inJSON+`"`), contains(string(e.Data), `"`+s.inJSON+`!"`)))
		}
	}
	for n := range rows {
		want = append(want, fmt.Sprint(fmt.Sprintf("%s%03d", s.word, n+1), true, false))
	}
	want = append(want, fmt.Sprint(s.word+"007", false, true), fmt.Sprint(s.word+"007", false, true))
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// consume returns the n events of the stream as an inbox in the same database applies them. The first one is parked until a restart.
func (s *encodedSystem) consume(t *testing.T, n int) (applied []*inbox.Event) {
	t.Helper()
	if stored := must(s.js.Stream(t.Context(), "OUTBOX")).CachedInfo().State.Msgs; stored != uint64(n) {
		t.Fatalf("the stream has %d messages, want %d", stored, n)
	}
	testkit.Exec(t, s.url, inbox.Schema)
	config := must(pgxpool.ParseConfig(s.url))
	config.ConnConfig.RuntimeParams["client_encoding"] = "UTF8"
	pool := must(pgxpool.NewWithConfig(t.Context(), config))
	defer pool.Close()
	run := func(until string, handle inbox.PgxHandler) {
		c := must(inbox.New(s.js, inbox.Pgx(pool, handle), inbox.Config{Name: "reader", Stream: "OUTBOX", Workers: 1}))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() {
			if err := c.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		testkit.Eventually(t, 30*time.Second, func() (done bool) {
			return pool.QueryRow(ctx, "SELECT "+until+" FROM tidegate_inbox.parked").Scan(&done) == nil && done
		}, "parked events: %s", until)
	}
	run(fmt.Sprint("count(*) = ", n), func(_ context.Context, _ pgx.Tx, e *inbox.Event) error { return errors.New("not yet: " + e.ID) })
	run("count(*) = 0", func(_ context.Context, _ pgx.Tx, e *inbox.Event) error {
		applied = append(applied, e)
		return nil
	})
	return applied
}
