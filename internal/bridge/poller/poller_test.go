package poller_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const pollConfig = `
source: {name: app, kind: poll}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
`

// pollEnv is a database with an outbox, and a NATS server. Its bridges have only the privileges of tidegate init on both.
type pollEnv struct {
	*env.Parking // its URL connects as the owner of the tables
	t            *testing.T
	role         *leastprivilege.Role
}

func newPollEnv(t *testing.T) *pollEnv {
	t.Helper()
	return newPollEnvFor(t, testkit.SharedPostgres(t).DatabaseFrom(t, env.Migrated), pollConfig)
}

// newPollEnvFor returns a pollEnv for a database that is migrated.
func newPollEnvFor(t *testing.T, url, config string) *pollEnv {
	t.Helper()
	e := &pollEnv{t: t, Parking: env.NewParking(t, url, testkit.NATS(t, leastprivilege.NATS(t, config)))}
	e.role = leastprivilege.New(t, testkit.SharedPostgres(t), e.URL)
	e.role.Watch(t, e.NATS)
	e.grant(config)
	return e
}

// fill returns a configuration with the URLs of the bridge's own users.
func (e *pollEnv) fill(text string) string {
	return testkit.ConfigText(e.t, text, map[string]string{"PG": e.role.URL, "NATS": e.NATS.BridgeURL()})
}

// grant grants the bridge the privileges that tidegate init prints for a configuration.
func (e *pollEnv) grant(text string) {
	e.t.Helper()
	e.role.Grant(e.t, e.fill(text), nil)
	leastprivilege.Permit(e.t, e.fill(text), nil, e.NATS)
}

func (e *pollEnv) load(text string) *config.Config {
	e.t.Helper()
	file := filepath.Join(e.t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(e.fill(text)), 0o600); err != nil {
		e.t.Fatal(err)
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		e.t.Fatal(err)
	}
	cfg.IgnoresStalls = true
	return cfg
}

// bridge is a running bridge.
type bridge struct {
	*service.Service
	t      *testing.T
	cancel context.CancelFunc
	done   chan error
	log    *logText
}

type logText struct {
	mu   sync.Mutex
	text []byte
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	return len(p), nil
}

func (l *logText) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Contains(l.text, []byte(text))
}

// start runs a bridge until the test ends. Its log is also written to logs.
func (e *pollEnv) start(text string, logs ...io.Writer) *bridge {
	e.t.Helper()
	log := &logText{}
	r, err := service.New(e.load(text), slog.New(slog.NewTextHandler(io.MultiWriter(append(logs, e.t.Output(), log)...), nil)))
	if err != nil {
		e.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	b := &bridge{r, e.t, cancel, make(chan error, 1), log}
	go func() { b.done <- r.Run(ctx) }()
	e.t.Cleanup(func() { _ = b.stop() })
	return b
}

// stop stops the bridge and returns its error.
func (b *bridge) stop() error {
	b.cancel()
	return b.wait()
}

// wait waits until the bridge ends, and returns its error.
func (b *bridge) wait() error {
	b.t.Helper()
	select {
	case err := <-b.done:
		b.done <- err
		return err
	case <-time.After(testkit.Patience(30 * time.Second)):
		b.t.Error("the bridge does not end")
		return nil
	}
}

func TestPolledRowsAreStoredOnceInOrderAndMarked(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	const insert = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n % 50, 'e', '{}' FROM generate_series(1, 5000) n`
	testkit.Exec(t, e.URL, insert)
	bridge := e.start(pollConfig)
	testkit.AllStored(t, 20*time.Second, e.URL, e.NATS, "OUTBOX", audit.Outbox("app"))
	testkit.Exec(t, e.URL, insert)
	testkit.AllStored(t, 20*time.Second, e.URL, e.NATS, "OUTBOX", audit.Outbox("app"))
	testkit.Drain(t, 5*time.Second, func() int {
		return testkit.Value[int](t, e.URL, "SELECT count(*)::int FROM outbox WHERE published_at IS NULL")
	}, "every row is marked")
	if err := bridge.stop(); err != nil {
		t.Error(err)
	}
}

func TestPollingWorksThroughPgBouncerInTransactionMode(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	testkit.Exec(t, e.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n % 50, 'e', '{}' FROM generate_series(1, 3000) n`)
	e.role.URL = testkit.PgBouncer(t, e.role.URL)
	e.start(pollConfig)
	e.start(pollConfig)
	testkit.ProbePool(t, e.role.URL, "")
	testkit.AllStored(t, 20*time.Second, e.URL, e.NATS, "OUTBOX", audit.Outbox("app"))
	e.wantUnpublished("")
}
