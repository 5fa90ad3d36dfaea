// Package env starts a PostgreSQL cluster with an outbox, a nats-server and the bridge between them, each in its own
// process. Tests that inject faults begin with it, and end by comparing the table with the stream. The bridge has only
// the privileges that `tidegate init` grants.
package env

import (
	"context"
	"errors"
	"math"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const (
	// Stream is the stream that the outbox is published to.
	Stream = "OUTBOX"
	// Source is the source's name.
	Source = "app"

	answerTimeout  = 5 * time.Second
	startTimeout   = 2 * time.Minute
	storedTimeout  = 2 * time.Minute // not a promise: tests measure the time and report it
	compareTimeout = 2 * time.Minute
)

// Config is the default configuration. Its duplicate window is only 2 s. In a longer outage, the bridge itself must
// prevent duplicates, because the server no longer recognizes them.
const Config = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]
nats: {url: "{{.NATS}}"}
`

// Options change the system. The zero value starts a cluster and a nats-server.
type Options struct {
	Postgres []testkit.PGOption
	NATS     []testkit.NATSOption

	// NATSURL, AdminURL, JS and Servers describe servers that the caller has started; New then starts no nats-server. The
	// bridge logs in with NATSURL, the test with AdminURL.
	NATSURL  string
	AdminURL string
	JS       jetstream.JetStream
	Servers  []*testkit.NATSServer

	// Through maps the servers' addresses to those that the bridge uses, such as those of proxies. The writer and the
	// comparison use the servers' own addresses.
	Through func(pg, nats string) (viaPG, viaNATS string)

	// Config is a template with .PG and .NATS. If it is empty, the constant Config is used.
	Config string
	// Mode is set in Config. With Delete, a ledger table keeps the rows, unless Table.From names one.
	Mode Mode
	// Owned runs the migrations and Setup as a role that owns the database, and is no superuser.
	Owned bool
	// Migrations are the options with which the outbox is created.
	Migrations migrations.Options
	// Setup is SQL that changes the outbox before the bridge's role is created. Table then describes how to read its rows.
	// The zero value is the outbox of the migrations.
	Setup string
	Table audit.Table
	// Program is the bridge; nil uses testkit.Binary.
	Program *testkit.Program
}

// System is a database with an outbox, a nats-server, and the bridge between them. Methods that take a testing.TB must
// be called from the test's goroutine.
type System struct {
	Mode    Mode
	PG      *testkit.PG
	URL     string              // of the source's database
	Owner   string              // the same, as the owner of its tables
	NATS    *testkit.NATSServer // nil if Options provided the servers
	Admin   string              // URL with which the test logs in to NATS
	JS      jetstream.JetStream
	Program *testkit.Program
	Role    *leastprivilege.Role // the bridge's PostgreSQL role
	Config  string               // the configuration's text
	Table   audit.Table          // how to read the outbox
	Env     map[string]string    // for bridges started from now on

	peak atomic.Int64

	mu      sync.Mutex // held while a foreign message is published, so that the counts are always exact
	foreign uint64
	lost    uint64
}

// New starts the servers that Options does not provide, and creates the outbox.
func New(t testing.TB, o Options) *System {
	t.Helper()
	if o.Config == "" {
		o.Config = Config
	}
	if o.Table.Name == "" {
		o.Table = audit.Outbox(Source)
	}
	o.Config = o.Mode.Configure(o.Config)
	s := &System{Mode: o.Mode, PG: testkit.Postgres(t, o.Postgres...), Program: o.Program, JS: o.JS, Admin: o.AdminURL, Table: o.Table}
	natsURL := o.NATSURL
	if natsURL == "" {
		s.NATS = testkit.NATS(t, append([]testkit.NATSOption{leastprivilege.NATS(t, o.Config)}, o.NATS...)...)
		s.JS, s.Admin, natsURL, o.Servers = s.NATS.JetStream(t), s.NATS.URL(), s.NATS.BridgeURL(), []*testkit.NATSServer{s.NATS}
	}
	if s.Program == nil {
		s.Program = testkit.Binary(t)
	}
	s.URL = s.PG.PlainDatabase(t)
	if s.Owner = s.URL; o.Owned {
		s.Owner = s.PG.Owner(t, s.URL)
	}
	if _, err := migrations.Up(t.Context(), s.Owner, o.Migrations); err != nil {
		t.Fatal(err)
	}
	if o.Setup != "" {
		testkit.Exec(t, s.Owner, o.Setup)
	}
	if o.Mode == Delete && s.Table.From == "" {
		s.Table.From = "public.ledger"
		testkit.Exec(t, s.URL, ledgerSQL(s.Table))
	}
	s.Role = leastprivilege.New(t, s.PG, s.URL)
	s.Role.Watch(t, o.Servers...)
	pgURL := s.Role.URL
	if o.Through != nil {
		pgURL, natsURL = o.Through(pgURL, natsURL)
	}
	s.Config = testkit.ConfigText(t, o.Config, map[string]string{"PG": pgURL, "NATS": natsURL})
	s.Role.Grant(t, s.Config, nil)
	return s
}

// Launch starts the bridge without waiting for it.
func (s *System) Launch(t testing.TB) *testkit.Process {
	t.Helper()
	p := s.Program.Start(t, testkit.Call{Args: []string{"run"}, Config: s.Config, Env: s.Env})
	s.watchMemory(p)
	return p
}

// Start starts the bridge and waits until it streams or polls.
func (s *System) Start(t testing.TB) *testkit.Process {
	t.Helper()
	p := s.Launch(t)
	s.AwaitActive(t, p)
	return p
}

// AcceptTakeover confirms that another relay has marked rows, which polling needs before it begins with their outbox. Otherwise it changes nothing.
func (s *System) AcceptTakeover(t testing.TB) {
	t.Helper()
	if !s.Mode.Polls() {
		return
	}
	if code, out := s.Program.Run(t, startTimeout, testkit.Call{Args: []string{"accept", "--yes"}, Config: s.Config, Env: s.Env}); code != 0 {
		t.Fatalf("accept --yes exited with code %d:\n%s", code, out)
	}
}

// AwaitActive waits until a bridge has begun to stream or poll.
func (s *System) AwaitActive(t testing.TB, p *testkit.Process) {
	t.Helper()
	message := `"msg":"streaming"`
	if s.Mode.Polls() {
		message = `"msg":"polling"`
	}
	p.WaitLog(t, startTimeout, message)
}

// Stop shuts a bridge down cleanly. Its exit code must be 0.
func Stop(t testing.TB, p *testkit.Process) {
	t.Helper()
	p.Signal(t, syscall.SIGTERM)
	if code := p.Wait(t, time.Minute); code != 0 {
		t.Fatalf("the bridge exited with code %d", code)
	}
}

const memoryInterval = 100 * time.Millisecond

// watchMemory samples memory until the process has ended, because a killed process can no longer be measured.
func (s *System) watchMemory(p *testkit.Process) {
	go func() {
		tick := time.NewTicker(memoryInterval)
		defer tick.Stop()
		for {
			if peak, err := testkit.PeakMemoryOf(p.PID()); err == nil && peak > s.peak.Load() {
				s.peak.Store(peak) // if two bridges run, a sample may be lost, but not the next one
			}
			select {
			case <-p.Done():
				return
			case <-tick.C:
			}
		}
	}()
}

// PeakMemory returns the peak resident memory of all bridges so far, in bytes.
func (s *System) PeakMemory() int64 { return s.peak.Load() }

// Rows returns the number of committed rows.
func (s *System) Rows(t testing.TB) int {
	t.Helper()
	return testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM "+s.Table.Rows())
}

// Stored returns how many messages of the source the stream has ever stored: its last stream sequence, without foreign
// messages. It returns false if no server responds, or if the stream does not exist yet.
func (s *System) Stored() (uint64, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(answerTimeout))
	defer cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	stream, err := s.JS.Stream(ctx, Stream)
	if err != nil {
		return 0, false
	}
	return stream.CachedInfo().State.LastSeq + s.lost - s.foreign, true
}

// RecordLost records that the stream restarts at its first stream sequence. Stored continues to count the n messages that were lost.
func (s *System) RecordLost(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lost += n
}

// RecordDeleted records that n messages were deleted from the stream: Stored counts their rows again once they are published again.
func (s *System) RecordDeleted(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lost -= n
}

// PublishForeign stores a message that does not belong to the source.
func (s *System) PublishForeign(ctx context.Context, m *nats.Msg) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.JS.PublishMsg(ctx, m)
	if err == nil {
		s.foreign++
	}
	return err
}

// Foreign returns how many messages PublishForeign has stored.
func (s *System) Foreign() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int(s.foreign)
}

// AwaitStored waits until n more messages are stored.
func (s *System) AwaitStored(t testing.TB, n uint64) {
	t.Helper()
	var first uint64
	known := false
	testkit.Drain(t, storedTimeout, func() int {
		stored, ok := s.Stored()
		if !ok {
			return math.MaxInt
		}
		if !known {
			first, known = stored, true
		}
		return int(first+n) - int(stored)
	}, "%d more messages are stored", n)
}

// Compare compares the table with the whole stream. After PublishForeign, it ignores messages of other sources. It
// tries again while a cluster elects a leader.
func (s *System) Compare(t testing.TB) *audit.Report {
	t.Helper()
	var report *audit.Report
	testkit.Eventually(t, compareTimeout, func() bool {
		var err error
		report, err = s.compare(t)
		var refused *jetstream.APIError
		if err != nil && !(errors.As(err, &refused) && refused.Code == http.StatusServiceUnavailable) {
			t.Fatal(err)
		}
		return err == nil
	}, "the stream can be read")
	return report
}

func (s *System) compare(t testing.TB) (*audit.Report, error) {
	t.Helper()
	ledger := s.Ledger(t)
	if s.Foreign() > 0 {
		ledger.Source = Source
	}
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(compareTimeout))
	defer cancel()
	if err := ledger.Stored(ctx, s.JS, Stream); err != nil {
		return nil, err
	}
	report := ledger.Report()
	return &report, nil
}

// Ledger returns a ledger of the rows that are committed now.
func (s *System) Ledger(t testing.TB) *audit.Ledger {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(compareTimeout))
	defer cancel()
	conn, err := pgx.Connect(ctx, s.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	var ledger audit.Ledger
	if err := ledger.Committed(ctx, conn, s.Table); err != nil {
		t.Fatal(err)
	}
	return &ledger
}

// AwaitConfirmed waits until everything that is committed now is confirmed to PostgreSQL, which then will not send it again.
// With polling, the rows are then marked or deleted. The test fails if that gets no closer for timeout.
func (s *System) AwaitConfirmed(t testing.TB, timeout time.Duration) {
	t.Helper()
	if s.Mode.Polls() {
		now := time.Now()
		testkit.Drain(t, timeout, func() int {
			return testkit.Value[int](t, s.URL, "SELECT count(*) FROM "+s.Mode.Unpublished()+" WHERE created_at <= $1", now)
		}, "everything committed so far is marked or deleted")
		return
	}
	now := testkit.Value[string](t, s.URL, "SELECT pg_current_wal_insert_lsn()::text")
	// An interrupted first copy creates the slot again. Nothing is confirmed meanwhile.
	const behind = "SELECT ($1::pg_lsn - coalesce(max(confirmed_flush_lsn), '0/0'))::bigint FROM pg_replication_slots WHERE slot_name = 'tidegate'"
	testkit.Drain(t, timeout, func() int {
		return testkit.Value[int](t, s.URL, behind, now)
	}, "everything committed so far is confirmed")
}

// LoseSlot writes WAL until the slot is lost. The slot must be inactive, and the server needs a small max_slot_wal_keep_size.
func (s *System) LoseSlot(t testing.TB) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		testkit.Exec(t, s.URL, "SELECT pg_logical_emit_message(false, 'x', repeat('x', 20000000)); SELECT pg_switch_wal(); CHECKPOINT")
		return testkit.Value[string](t, s.URL, "SELECT wal_status FROM pg_replication_slots") == "lost"
	}, "the slot is lost")
}

// InvalidateSlot is LoseSlot for a server without a limit. It sets one meanwhile.
func (s *System) InvalidateSlot(t testing.TB) {
	t.Helper()
	limit := func(size string) {
		testkit.Exec(t, s.URL, "ALTER SYSTEM SET max_slot_wal_keep_size = "+size)
		testkit.Exec(t, s.URL, "SELECT pg_reload_conf()")
	}
	limit("1")
	s.LoseSlot(t)
	limit("-1")
}

// AwaitAll waits until the stream has stored as many messages as there are rows. The test fails if none is stored for timeout.
func (s *System) AwaitAll(t testing.TB, timeout time.Duration) {
	t.Helper()
	rows := s.Rows(t)
	testkit.Drain(t, timeout, func() int {
		stored, ok := s.Stored()
		if !ok {
			return math.MaxInt
		}
		return rows - int(stored)
	}, "all of %d rows are stored", rows)
}
