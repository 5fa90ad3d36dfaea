package start_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// tenants is a database with the outboxes t0.outbox, t1.outbox and so on. A bridge reaches both servers through proxies that count.
type tenants struct {
	t   *testing.T
	url string
	js  jetstream.JetStream
	// through holds the URLs of the proxies, for a configuration.
	through map[string]string

	roundTrips, takeoverLogins, requests atomic.Int64
}

func newTenants(t *testing.T, pg *testkit.PG, count int) *tenants {
	t.Helper()
	nats := testkit.NATS(t)
	s := &tenants{t: t, url: pg.PlainDatabase(t), js: nats.JetStream(t)}
	sql := inprocess.OutboxTable + "; ALTER TABLE outbox ADD sent_at timestamptz;"
	for i := range count {
		sql += fmt.Sprintf("CREATE SCHEMA t%d; CREATE TABLE t%[1]d.outbox (LIKE outbox INCLUDING ALL);", i)
	}
	testkit.Exec(t, s.url, sql)

	toPostgres, pgURL := testkit.ProxyURL(t, s.url)
	toPostgres.BeforeSending(func(data []byte) {
		s.roundTrips.Add(1)
		if bytes.Contains(data, []byte("_takeover\x00")) {
			s.takeoverLogins.Add(1)
		}
	})
	toNATS, natsURL := testkit.ProxyURL(t, nats.URL())
	toNATS.BeforeSending(func(data []byte) { s.requests.Add(int64(bytes.Count(data, []byte("PUB $")))) })
	s.through = map[string]string{"PG": pgURL, "NATS": natsURL}
	return s
}

// config lists a range of the outboxes, each with some more keys.
func (s *tenants) config(source string, from, to int, keys string) *config.Config {
	slot := source + s.url[strings.LastIndexByte(s.url, '/')+1:strings.IndexByte(s.url, '?')]
	text := `
source: {name: ` + source + `}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
slot: {name: ` + slot + `, publication: ` + source + `, snapshot: skip}
outboxes:
`
	for i := from; i < to; i++ {
		text += fmt.Sprintf("  - {table: t%d.outbox, subject: 't%[1]d.{aggregate_id}'%s}\n", i, keys)
	}
	return inprocess.Load(s.t, text, s.through)
}

// startCost is what a start has sent until it could publish.
type startCost struct{ roundTrips, requests int64 }

// run starts a relay, calls do once it publishes, and stops it.
func (s *tenants) run(cfg *config.Config, do func()) (cost startCost) {
	s.t.Helper()
	r, err := relay.New(cfg, slog.New(slog.NewTextHandler(s.t.Output(), nil)))
	if err != nil {
		s.t.Fatal(err)
	}
	s.roundTrips.Store(0)
	s.requests.Store(0)
	var began atomic.Pointer[startCost]
	r.OnBegan(func() { began.CompareAndSwap(nil, &startCost{s.roundTrips.Load(), s.requests.Load()}) })

	ctx, stop := context.WithCancel(s.t.Context())
	done := make(chan error, 1)
	go func() { done <- r.RunSessions(ctx) }()
	defer func() {
		stop()
		if err := <-done; err != nil {
			s.t.Error(err)
		}
		testkit.Eventually(s.t, time.Minute, func() bool { return inprocess.Slots(s.t, s.url, "active") == 0 }, "the slot is free")
	}()

	testkit.Eventually(s.t, time.Minute, func() bool { return began.Load() != nil || len(done) > 0 }, "the bridge publishes")
	if began.Load() == nil {
		s.t.Fatal("the bridge has ended")
	}
	do()
	return *began.Load()
}

// publish inserts a row into each of the first outboxes, and waits until the stream has them.
func (s *tenants) publish(outboxes int) {
	s.t.Helper()
	want := inprocess.Messages(s.t, s.js, "OUTBOX") + uint64(outboxes)
	for i := range outboxes {
		s.insert(i)
	}
	s.awaitMessages(want)
}

func (s *tenants) insert(outbox int) {
	s.t.Helper()
	testkit.Exec(s.t, s.url, fmt.Sprintf("INSERT INTO t%d.outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('boat', 'b', 'Moved', '1')", outbox))
}

func (s *tenants) awaitMessages(want uint64) {
	s.t.Helper()
	testkit.Eventually(s.t, time.Minute, func() bool { return inprocess.Messages(s.t, s.js, "OUTBOX") == want }, "the rows are stored")
}

func TestAStartAsksOnceForAllOutboxes(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const few, many = 2, 12
	measure := func(outboxes int) (restart, beside startCost) {
		s := newTenants(t, testkit.SharedPostgres(t), 2*outboxes)
		cfg := s.config("app", 0, outboxes, ", published: sent_at")
		s.run(cfg, func() { s.publish(outboxes) })
		if n := s.takeoverLogins.Load(); n > 0 {
			t.Errorf("the first start has opened %d connections for takeovers", n)
		}

		s.run(cfg, func() {}) // on a slow machine, the first start has left verification to begin later
		restart = s.run(cfg, func() {})
		return restart, s.run(s.config("other", outboxes, 2*outboxes, ""), func() {})
	}
	restartOfFew, besideFew := measure(few)
	restartOfMany, besideMany := measure(many)

	for what, c := range map[string]struct{ few, many, mostForEach int64 }{
		"round trips of a restart":                           {restartOfFew.roundTrips, restartOfMany.roundTrips, 2}, // the watcher may be connected by then
		"requests of a restart":                              {restartOfFew.requests, restartOfMany.requests, 7},
		"round trips of a first start beside another source": {besideFew.roundTrips, besideMany.roundTrips, 60},
		"requests of a first start beside another source":    {besideFew.requests, besideMany.requests, 25},
	} {
		t.Logf("%s: %d with %d outboxes, %d with %d", what, c.few, few, c.many, many)
		if each := (c.many - c.few) / (many - few); each > c.mostForEach {
			t.Errorf("%s: %d for each further outbox, want at most %d", what, each, c.mostForEach)
		}
	}
}

func TestAFirstCopyNeedsFewRoundTripsForEachOutbox(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const few, many, mostForEach = 2, 32, 13 // 11, and what the watchers ask meanwhile
	measure := func(outboxes int) (roundTrips int64) {
		s := newTenants(t, testkit.SharedPostgres(t), outboxes)
		for i := range outboxes {
			s.insert(i)
		}
		cfg := s.config("app", 0, outboxes, "")
		cfg.Slot.Snapshot = "publish"
		s.run(cfg, func() {
			s.awaitMessages(uint64(outboxes))
			roundTrips = s.roundTrips.Load()
		})
		return roundTrips
	}
	ofFew, ofMany := measure(few), measure(many)

	t.Logf("%d round trips with %d outboxes, %d with %d", ofFew, few, ofMany, many)
	if each := (ofMany - ofFew) / (many - few); each > mostForEach {
		t.Errorf("%d round trips for each further outbox, want at most %d", each, mostForEach)
	}
}

func TestARestartPassesLockedOutboxes(t *testing.T) {
	t.Parallel()
	s := newTenants(t, testkit.Postgres(t), 6) // its locks would hold up the creation of other tests' slots
	testkit.Exec(t, s.url, `DROP TABLE t2.outbox; CREATE TABLE t2.outbox (LIKE outbox) PARTITION BY LIST (aggregate_type);
		CREATE TABLE t2.part (LIKE outbox); ALTER TABLE t2.outbox ATTACH PARTITION t2.part DEFAULT`)
	s.run(s.config("app", 0, 5, ""), func() {})

	// t1 is locked, t2 has a locked partition, t3 a locked index, a lock on t4 is queued, and t5 joins the source while it is locked.
	testkit.Exec(t, s.url, "ALTER PUBLICATION app ADD TABLE t5.outbox")
	const locks = "BEGIN; LOCK t1.outbox, t2.part, t5.outbox; REINDEX INDEX t3.outbox_pkey; SELECT FROM t4.outbox"
	if _, err := testkit.Connect(t, s.url).Exec(t.Context(), locks); err != nil {
		t.Fatal(err)
	}
	testkit.Connect(t, s.url).PgConn().Exec(context.WithoutCancel(t.Context()), "BEGIN; LOCK t4.outbox") // its answer is not read
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, s.url, "SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 't4.outbox'::regclass AND NOT granted)")
	}, "the lock is queued")

	s.run(s.config("app", 0, 6, ""), func() {
		s.publish(1)
		end := testkit.Value[string](t, s.url, "SELECT pg_current_wal_lsn()::text")
		testkit.Eventually(t, time.Minute, func() bool { return inprocess.Slots(t, s.url, "confirmed_flush_lsn >= '"+end+"'") == 1 }, "the drift check lets the row be confirmed")
	})
}
