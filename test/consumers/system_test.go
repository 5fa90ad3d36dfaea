// Package consumers_test runs consumers behind a bridge, and compares what tidegate says of them with what they have done.
//
// Seeded histories of deliver and the inbox cover backlogs, failures, losses and changed subjects.
package consumers_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const timeout = time.Minute

type system struct {
	testing.TB
	*env.System
	bridge *testkit.Process
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// effects is where handlers write. They fail on an event whose type is in poison.
const effects = "CREATE TABLE applied (consumer text, id uuid); CREATE TABLE poison (event_type text);"

func start(t *testing.T, o env.Options) *system {
	t.Helper()
	t.Parallel()
	o.Setup += inbox.Schema + effects
	s := &system{TB: t, System: env.New(t, o)}
	s.bridge = s.Start(t)
	return s
}

// write publishes an event, and returns its id.
func (s *system) write(aggregateType string, aggregate int, eventType string) string {
	s.Helper()
	id := testkit.Value[string](s, s.URL, "SELECT tidegate.emit($1, $2, $3, '{}')::text", aggregateType, fmt.Sprint(aggregate), eventType)
	s.AwaitAll(s.TB, timeout)
	return id
}

func (s *system) run(want int, args ...string) string {
	s.Helper()
	code, out := s.Program.Run(s, timeout, testkit.Call{Args: args, Config: s.Config})
	if code != want || strings.Contains(out, "\x1b") {
		s.Fatalf("%q: exit code %d, want %d:\n%s", args, code, want, out)
	}
	return out
}

func (s *system) wantText(out string, texts ...string) {
	s.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			s.Errorf("no %q in:\n%s", text, out)
		}
	}
}

// shown is a consumer in the JSON of consumers and of explain.
type shown struct {
	Name, State, Level, Error string
	Behind                    *int
	Failing, Waiting          int
	AtMost                    bool      `json:"behind_at_most"`
	Oldest                    time.Time `json:"oldest_unread_at"`
	Estimate                  bool      `json:"oldest_unread_is_estimate"`
	ExpiresAt                 time.Time `json:"expires_at"`
	Wait                      struct {
		Cause string
		Since time.Time
	} `json:"waits_for_application"`
}

func (s *system) show(code int, args ...string) map[string]shown {
	s.Helper()
	var r struct{ Consumers []shown }
	must(0, json.Unmarshal([]byte(s.run(code, append(args, "--json", "--inbox-url", s.URL)...)), &r))
	all := map[string]shown{}
	for _, c := range r.Consumers {
		all[c.Name] = c
	}
	if len(all) != len(r.Consumers) {
		s.Error("a consumer is listed twice")
	}
	return all
}

func (s *system) inbox(c inbox.Config) (_ *inbox.Consumer, stop func()) {
	pool := must(pgxpool.New(s.Context(), s.URL))
	c.Stream, c.Attempts, c.Logger = env.Stream, 1, slog.New(slog.DiscardHandler)
	consumer := must(inbox.New(s.JS, inbox.Pgx(pool, func(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
		tag, err := tx.Exec(ctx, "INSERT INTO applied SELECT $1, $2 WHERE $3 NOT IN (TABLE poison)", c.Name, e.Header.Get("Tidegate-Id"), e.Type)
		if err == nil && tag.RowsAffected() == 0 {
			return errors.New("no such customer \x1b[2J<b>")
		}
		return err
	}), c))
	stop = s.runInbox(consumer, pool)
	testkit.Eventually(s, timeout, func() bool { return consumer.Stats().Active }, "%s becomes active", c.Name)
	return consumer, stop
}

// runInbox runs a consumer until stop is called, or the test ends. It then closes the pool.
func (s *system) runInbox(consumer *inbox.Consumer, pool *pgxpool.Pool) (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	running.Go(func() { must(0, consumer.Run(ctx)) })
	stop = func() {
		cancel()
		running.Wait()
		pool.Close()
	}
	s.Cleanup(stop)
	return stop
}

func (s *system) durable(c jetstream.ConsumerConfig) jetstream.Consumer {
	c.AckWait = time.Hour
	return must(s.JS.CreateConsumer(s.Context(), env.Stream, c))
}

func (s *system) await(condition string) {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool { return testkit.Value[bool](s, s.URL, "SELECT "+condition) }, "%s", condition)
}

// grant runs the GRANT statements of an output.
func (s *system) grant(out string) {
	s.Helper()
	sql := regexp.MustCompile(`GRANT .*;`).FindString(out)
	if sql == "" {
		s.Fatalf("no grant in:\n%s", out)
	}
	testkit.Exec(s, s.URL, sql)
}
