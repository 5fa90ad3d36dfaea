package consumers_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/inbox/inboxprom"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const (
	unlimited = math.MaxInt
	// poisoned is the type of the events that a handler rejects until it is fixed.
	poisoned  = "poisoned"
	maxParked = 100
	workers   = 5
)

// handler is the application behind tidegate deliver or an inbox. The ledger is what it has accepted and rejected.
type handler struct {
	mu      sync.Mutex
	changed sync.Cond
	// allowance is how many more events it answers. The others wait.
	allowance int
	// down makes it answer 502 over HTTP. An inbox has no such answer, so its events wait.
	down, fixed        bool
	accepted, rejected []string
}

func (h *handler) change(do func(*handler)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	do(h)
	h.changed.Broadcast()
}

func (h *handler) apply(id, eventType string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.allowance == 0 || h.down {
		h.changed.Wait()
	}
	h.allowance--

	if eventType == poisoned && !h.fixed {
		h.rejected = append(h.rejected, id)
		return errors.New("no such customer")
	}
	h.accepted = append(h.accepted, id)
	return nil
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.mu.Lock()
	down := h.down
	h.mu.Unlock()

	switch {
	case down:
		w.WriteHeader(http.StatusBadGateway)
	case r.Method == http.MethodPost && h.apply(r.Header.Get("Tidegate-Id"), r.Header.Get("Tidegate-Event-Type")) != nil:
		w.WriteHeader(http.StatusInternalServerError)
	}
}

func (h *handler) ledger() (accepted, rejected []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.accepted), slices.Clone(h.rejected)
}

// resume makes a handler answer all events.
func resume(h *handler) { h.allowance, h.down = unlimited, false }

// service is one deployment of a consumer, with one instance.
type service struct {
	actor
	delivers bool   // It is tidegate deliver.
	database string // the URL of its tables
	app      *handler
	// warning is a text that must be in its problem, because the history has made a mistake with its subjects.
	warning string
	// skipped holds the indexes of its events that were written while other subjects were active under its name.
	skipped []int

	stop        func()
	scrape, log func() string
}

func (s *service) isElsewhere() bool { return s.database != s.URL }

func (s *service) isActive() bool { return s.sample(s.scrape(), "tidegate_inbox_active") == 1 }

// value returns an expression over the service's rows in one of its tables. It only paces a history, and is no part of the ledger.
func (s *service) value(expression, table string) string {
	return testkit.Value[string](s, s.database, fmt.Sprintf("SELECT (%s)::text FROM tidegate_inbox.%s WHERE consumer = $1", expression, table), s.name)
}

// launch starts an instance of each service, which may stand by.
func (f *fleet) launch(all []*service) {
	for _, s := range all {
		if s.delivers {
			f.launchDeliver(s)
		} else {
			f.launchInbox(s)
		}
		f.Cleanup(func() { s.app.change(resume) }) // A stop waits for the handler.
	}
}

func (f *fleet) launchDeliver(s *service) {
	server := httptest.NewServer(s.app)
	f.Cleanup(server.Close)
	args := []string{
		"deliver", s.name, "--to", server.URL, "--inbox-url", s.database, "--nats-url", f.natsURL, "--log-format", "json",
		"--attempts", "1", "--timeout", "10m", "--workers", fmt.Sprint(workers), "--max-parked", fmt.Sprint(maxParked),
		"--partitions", fmt.Sprint(f.partitions),
	}
	if subjects := s.subjects(); subjects != nil {
		args = append(args, "--subjects", strings.Join(subjects, ","))
	}
	p := f.Program.Start(f, testkit.Call{Args: args})
	p.WaitReady(f, timeout)

	s.stop = func() { env.Stop(f, p) }
	s.log = p.Log
	s.scrape = func() string {
		_, text := p.Get(f, "/metrics")
		return text
	}
}

func (f *fleet) launchInbox(s *service) {
	conn := must(nats.Connect(f.natsURL))
	f.Cleanup(conn.Close)
	log := must(os.Create(filepath.Join(f.TempDir(), "log")))
	f.Cleanup(func() { must(0, log.Close()) })
	settings := must(pgxpool.ParseConfig(s.database))
	settings.MaxConns = workers + 1
	pool := must(pgxpool.NewWithConfig(f.Context(), settings))

	store := inbox.Pgx(pool, func(_ context.Context, _ pgx.Tx, e *inbox.Event) error {
		return s.app.apply(e.Header.Get("Tidegate-Id"), e.Type)
	})
	consumer := must(inbox.New(must(jetstream.New(conn)), store, inbox.Config{
		Name: s.name, Stream: env.Stream, Subjects: s.subjects(), Logger: slog.New(slog.NewJSONHandler(log, nil)),
		Attempts: 1, Timeout: 10 * time.Minute, Workers: workers, MaxParked: maxParked, Partitions: f.partitions,
	}))
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(inboxprom.NewCollector(consumer))

	s.stop = f.runInbox(consumer, pool)
	s.log = func() string { return string(must(os.ReadFile(log.Name()))) }
	s.scrape = func() string {
		page := httptest.NewRecorder()
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(page, httptest.NewRequestWithContext(f.Context(), http.MethodGet, "/", nil))
		return page.Body.String()
	}
}
