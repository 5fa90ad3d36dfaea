package inbox_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

// collector has a handler that collects events.
type collector struct {
	mu     sync.Mutex
	events []*inbox.Event
}

func (c *collector) handle(_ context.Context, _ pgx.Tx, e *inbox.Event) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, e)
	return nil
}

// consumer returns a consumer whose session outlasts a slow save. Otherwise an event could be rolled back, and collected twice.
func (c *collector) consumer(t testing.TB, e *env, cfg inbox.Config) *inbox.Consumer {
	t.Helper()
	consumer := e.consumer(t, cfg, c.handle)
	consumer.SetExpiry(time.Hour)
	return consumer
}

func (c *collector) versions() (list []int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.events {
		list = append(list, e.Version)
	}
	return list
}

func (c *collector) wait(t testing.TB, versions ...int64) {
	t.Helper()
	testkit.Eventually(t, 2*time.Minute, func() bool { return slices.Equal(c.versions(), versions) }, "versions %v are handled", versions)
}

func TestFirstStartBeginsAtTheConfiguredMessage(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	e.publish(t, message("a", 1), message("a", 2))
	between := time.Now()
	e.publish(t, message("a", 3))
	cases := []struct {
		cfg   inbox.Config
		first int
		got   collector
	}{
		{cfg: inbox.Config{}, first: 1},
		{cfg: inbox.Config{StartSequence: 2}, first: 2},
		{cfg: inbox.Config{StartTime: between}, first: 3},
		{cfg: inbox.Config{StartSequence: inbox.StartAtEnd}, first: 4},
		{cfg: inbox.Config{StartTime: time.Now()}, first: 4},
	}
	for i := range cases {
		test := &cases[i]
		test.cfg.Name = fmt.Sprint(i)
		c := test.got.consumer(t, e, test.cfg)
		start(t, c)
		testkit.Eventually(t, 20*time.Second, func() bool { return c.Stats().Active }, "the consumer is active")
	}
	e.publish(t, message("a", 4), message("a", 5))
	for i := range cases {
		cases[i].got.wait(t, []int64{1, 2, 3, 4, 5}[cases[i].first-1:]...)
	}
}

func TestFirstStartDeletesOnlyTheNotesOfItsOwnName(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	const write = "INSERT INTO tidegate_inbox.version (consumer, aggregate, version) VALUES "
	startAndWant := func(want ...string) {
		t.Helper()
		c := e.consumer(t, inbox.Config{}, record)
		stop := start(t, c)
		defer stop()
		testkit.Eventually(t, time.Minute, func() bool { return c.Stats().Active }, "the consumer is active")
		got := testkit.Column[string](t, e.url, "SELECT consumer || ': ' || aggregate FROM tidegate_inbox.version WHERE version = 7 ORDER BY 1")
		if !slices.Equal(got, want) {
			t.Fatalf("the table has %q, want %q", got, want)
		}
	}

	testkit.Exec(t, e.url, write+"('billing', 'note lost', 7), ('billing', 'note pad/1', 7), ('shipping', 'note lost', 7)")
	startAndWant("billing: note pad/1", "shipping: note lost")

	testkit.Exec(t, e.url, write+"('billing', 'note lost', 7)")
	startAndWant("billing: note lost", "billing: note pad/1", "shipping: note lost")
}

func TestEventFieldsAreReadFromTheMessage(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	var got collector
	start(t, got.consumer(t, e, inbox.Config{}))
	m := message("a%2Fb", 7)
	m.Subject = "outbox.order.a/b"
	m.Header.Set("Tidegate-Committed-At", "2026-11-30T23:55:56.308855Z")
	m.Header.Set("Schema-Version", "3")
	m.Header.Set("discount", "100%25")
	null, other := message("a", 8), &nats.Msg{Subject: "outbox.x", Data: []byte("100%")}
	null.Header.Set("Tidegate-Null", "1")
	null.Data = nil
	e.publish(t, m, null, other)
	testkit.Eventually(t, 20*time.Second, func() bool { return len(got.versions()) == 3 }, "three events are handled")
	slices.SortFunc(got.events, func(a, b *inbox.Event) int { return int(b.Version - a.Version) })
	if n := got.events[0]; n.Data != nil || n.Version != 8 {
		t.Errorf("an event with a NULL payload is %+v", n)
	}
	if ev := got.events[1]; ev.ID != "app/public.outbox/a%2Fb-7" || ev.AggregateID != "a/b" || ev.AggregateType != "order" || ev.Type != "OrderChanged" ||
		ev.SchemaVersion != 3 || ev.Header.Get("discount") != "100%" || string(ev.Data) != `{"version":7}` || ev.CommittedAt.Nanosecond() != 308855000 {
		t.Errorf("%+v", ev)
	}
	if f := got.events[2]; string(f.Data) != "100%" || !strings.HasPrefix(f.ID, "OUTBOX@") || !strings.Contains(f.ID, "#3/") {
		t.Errorf("a message that tidegate did not publish is %+v", f)
	}
}

func TestStreamMayBeCreatedAfterTheConsumer(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	if err := e.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	var log logBuffer
	start(t, e.consumer(t, inbox.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, record))
	testkit.Eventually(t, 20*time.Second, func() bool { return log.has(`msg="stream not found; trying again" consumer=billing stream=OUTBOX`) }, "a warning is logged")
	e.createStream(t, jetstream.StreamConfig{})
	e.publish(t, message("a", 1))
	e.waitApplied(t, "a", 1)
}

func TestRecreatedStreamIsReadFromItsBeginning(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	start(t, e.consumer(t, inbox.Config{}, record))
	e.publish(t, message("a", 1), message("a", 2), message("a", 3))
	e.waitApplied(t, "a", 1, 2, 3)
	if err := e.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	e.createStream(t, jetstream.StreamConfig{})
	e.publish(t, message("a", 3), message("a", 4))
	e.waitApplied(t, "a", 1, 2, 3, 4)
}

// The recorded creation time is moved back, which is the same as if NATS had moved the stream's forward. The ids are deleted, so that only the
// position prevents a repeat.
func TestPositionOutlastsAChangedCreationTime(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	stop := start(t, e.consumer(t, inbox.Config{}, record))
	e.publish(t, message("a", 1), message("a", 2))
	e.waitTrue(t, "SELECT count(*) = 1 FROM tidegate_inbox.reader WHERE seq = 2")
	stop()
	testkit.Exec(t, e.url, "UPDATE tidegate_inbox.reader SET stream = 'OUTBOX@2020-01-01T00:00:00Z'; DELETE FROM tidegate_inbox.processed")

	start(t, e.consumer(t, inbox.Config{}, record))
	e.publish(t, message("a", 3))
	e.waitApplied(t, "a", 1, 2, 3)
}

// TestRestoredStreamLosesNothing restores a stream from a backup with only its first message. New messages then get sequences that the consumer
// has read before.
func TestRestoredStreamLosesNothing(t *testing.T) {
	t.Run("messages with ids", func(t *testing.T) { testRestoredStream(t, message) })
	t.Run("messages without ids", func(t *testing.T) {
		testRestoredStream(t, func(aggregate string, n int) *nats.Msg {
			m := message(aggregate, n)
			m.Header.Del(nats.MsgIdHdr)
			return m
		})
	})
}

func testRestoredStream(t *testing.T, message func(aggregate string, n int) *nats.Msg) {
	t.Parallel()
	server := natstest.Start(t, nil)
	e := newEnvOn(t, testkit.SharedPostgres(t), server, jetstream.StreamConfig{})
	start(t, e.consumer(t, inbox.Config{}, record))
	e.publish(t, message("a", 1))
	backup := t.TempDir()
	server.Stop()
	if err := os.CopyFS(backup, os.DirFS(server.Options.StoreDir)); err != nil {
		t.Fatal(err)
	}
	server.Restart()
	e.publish(t, message("a", 2), message("a", 3))
	e.waitApplied(t, "a", 1, 2, 3)
	server.Stop()
	server.Options.StoreDir = backup
	server.Restart()
	e.publish(t, message("a", 4), message("a", 5), message("a", 6))
	e.waitApplied(t, "a", 1, 2, 3, 4, 5, 6)
}

func TestUnreadMessagesThatWereDeletedAreCounted(t *testing.T) {
	t.Parallel()
	for _, subjects := range [][]string{nil, {"outbox.order.*"}} {
		e := newEnv(t, jetstream.StreamConfig{})
		stop := start(t, e.consumer(t, inbox.Config{Subjects: subjects}, record))
		e.publish(t, message("a", 1))
		e.waitApplied(t, "a", 1)
		stop()
		e.publish(t, message("a", 2), message("a", 3), message("a", 4))
		stream, err := e.js.Stream(t.Context(), "OUTBOX")
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.Purge(t.Context(), jetstream.WithPurgeSequence(4)); err != nil {
			t.Fatal(err)
		}
		c := e.consumer(t, inbox.Config{Subjects: subjects}, record)
		start(t, c)
		e.waitApplied(t, "a", 1, 4)
		if n := c.Stats().Missed; n != 2 {
			t.Errorf("filters %q: %d messages missed", subjects, n)
		}
	}
}

func TestPermanentErrorsEndRunWithAHint(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	testkit.Exec(t, e.url, "CREATE ROLE inbox_unprivileged")
	run := func(url string, cfg inbox.Config) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(time.Minute))
		defer cancel()
		return fmt.Sprint(e.consumerOn(t, inbox.Pgx(e.pool(t, url), record), cfg).Run(ctx))
	}
	unprivileged, err := url.Parse(e.url)
	if err != nil {
		t.Fatal(err)
	}
	unprivileged.RawQuery += "&role=inbox_unprivileged"
	refusal, grant, found := strings.Cut(run(unprivileged.String(), inbox.Config{}), "GRANT")
	if !found {
		t.Fatalf("without privileges: %s", refusal)
	}
	testkit.Exec(t, e.url, "GRANT"+strings.ReplaceAll(grant, "<role>", "inbox_unprivileged"))
	// An active instance, with the privileges of the hint. With a valid configuration, the next one would stand by.
	stop := start(t, e.consumerOn(t, inbox.Pgx(e.pool(t, unprivileged.String()), record), inbox.Config{}))
	overlapping := inbox.Config{Subjects: []string{"outbox.order.*", "outbox.order.4711"}}
	if got := run(e.url, overlapping); !strings.Contains(got, "correct Config.Subjects") {
		t.Errorf("with overlapping subjects: %s", got)
	}
	stop()
	if err := e.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	e.createStream(t, jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy})
	if got := run(e.url, inbox.Config{}); !strings.Contains(got, "use a stream with limits retention") {
		t.Errorf("with a work queue: %s", got)
	}
	testkit.Exec(t, e.url, "DROP SCHEMA tidegate_inbox CASCADE")
	if got := run(e.url, inbox.Config{}); !strings.Contains(got, "inbox.Schema") {
		t.Errorf("without tables: %s", got)
	}
}

func TestSchemaCanBeCreatedConcurrently(t *testing.T) {
	t.Parallel()
	database := testkit.SharedPostgres(t).PlainDatabase(t)
	e := &env{}
	pool := e.pool(t, database)
	var group sync.WaitGroup
	for range 8 {
		group.Go(func() {
			if _, err := pool.Exec(t.Context(), inbox.Schema); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
}

func TestStaleEventsAreDiscardedIfConfigured(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	c := e.consumer(t, inbox.Config{DiscardStale: true}, record)
	start(t, c)
	repaired, again := message("a", 2), message("a", 3)
	repaired.Header.Set("Tidegate-Late", "repair")
	again.Header.Set("Nats-Msg-Id", again.Header.Get("Nats-Msg-Id")+";replay=monday")
	e.publish(t, message("a", 1), message("a", 3), repaired, again, message("a", 4))
	e.waitApplied(t, "a", 1, 3, 3, 4)
	if n := c.Stats().Stale; n != 1 {
		t.Errorf("%d stale events", n)
	}
}

func TestVersionsCanRestart(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	start(t, e.consumer(t, inbox.Config{DiscardStale: true, VersionsRestart: true}, record))
	again := func(version int, late string) *nats.Msg {
		m := message("a", version)
		m.Header.Set("Nats-Msg-Id", m.Header.Get("Nats-Msg-Id")+"/second"+late)
		if late != "" {
			m.Header.Set("Tidegate-Late", late)
		}
		return m
	}
	e.publish(t, message("a", 8), message("a", 9), again(2, ""))
	e.waitApplied(t, "a", 8, 9, 2)
	e.publish(t, again(1, "repair"), again(1, "replay"), again(3, "repair"), again(1, "parked"))
	e.waitApplied(t, "a", 8, 9, 2, 3, 1)
}

// Without a max_age, ids stay for eight days even if KeepIDs is shorter.
func TestOldIDsAreRemoved(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	start(t, e.consumer(t, inbox.Config{KeepIDs: time.Hour}, record))
	e.publish(t, message("a", 1))
	e.waitApplied(t, "a", 1)
	testkit.Exec(t, e.url, "INSERT INTO tidegate_inbox.processed VALUES ('billing', 'young', now() - interval '191 hours')")
	testkit.Exec(t, e.url, "INSERT INTO tidegate_inbox.processed VALUES ('other', 'old', now() - interval '10 days')")
	testkit.Exec(t, e.url, "INSERT INTO tidegate_inbox.processed SELECT 'billing', 'old' || n, now() - interval '193 hours' FROM generate_series(1, 10000) n")
	e.waitTrue(t, "SELECT count(*) <= 3 FROM tidegate_inbox.processed")
	left := testkit.Value[string](t, e.url, "SELECT string_agg(msg_id, ' ' ORDER BY at) FROM tidegate_inbox.processed")
	if want := "old young app/public.outbox/a-1"; left != want {
		t.Errorf("the ids %q are left, want %q", left, want)
	}
}

func TestInvalidSubjectsAreRefused(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	store := inbox.Pgx(e.pool(t, e.url), record)
	for subject, valid := range map[string]bool{
		"outbox": true, "outbox.order.*": true, "outbox.>": true, ">": true, "*.order.a>": true,
		"": false, "outbox ticket": false, "outbox..ticket": false, ".outbox": false, "outbox.": false, "outbox.>.ticket": false,
	} {
		_, err := inbox.New(e.js, store, inbox.Config{Name: "billing", Stream: "OUTBOX", Subjects: []string{subject}})
		if (err == nil) != valid {
			t.Errorf("%q: %v", subject, err)
		}
	}
}

// logBuffer is the output of a logger.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

func TestChangeOfSubjectsIsLogged(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	for _, step := range []struct {
		subjects []string
		warns    bool
	}{
		{[]string{"outbox.order.*"}, false},
		{[]string{"outbox.ticket.*", "outbox.order.*"}, true},
		{[]string{"outbox.order.*", "outbox.ticket.*"}, false},
		{nil, true},
	} {
		var log logBuffer
		c := e.consumer(t, inbox.Config{Subjects: step.subjects, Logger: slog.New(slog.NewTextHandler(&log, nil))}, record)
		stop := start(t, c)
		testkit.Eventually(t, 20*time.Second, func() bool { return log.has("consumer active") }, "the consumer is active")
		stop()
		if got := log.has("the subjects were changed"); got != step.warns {
			t.Errorf("%q: warning %t\n%s", step.subjects, got, log.text.String())
		}
	}
}

func TestWorkersFitTheConnectionPool(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	for _, test := range []struct {
		connections, workers int
		want                 string
	}{
		{4, 0, "workers=3"}, {20, 0, "workers=8"}, {20, 12, "workers=12"}, {4, 8, "connections=4 needed=9 workers=3"},
	} {
		var log logBuffer
		pool, err := pgxpool.New(t.Context(), fmt.Sprintf("%s&pool_max_conns=%d", e.url, test.connections))
		if err != nil {
			t.Fatal(err)
		}
		stop := start(t, e.consumerOn(t, inbox.Pgx(pool, record), inbox.Config{Workers: test.workers, Logger: slog.New(slog.NewTextHandler(&log, nil))}))
		testkit.Eventually(t, 20*time.Second, func() bool { return log.has("consumer active") }, "the consumer is active")
		stop()
		pool.Close()
		if warned := log.has("level=WARN"); !log.has(test.want) || warned != (test.workers == 8) {
			t.Errorf("%d connections, Workers %d:\n%s", test.connections, test.workers, log.text.String())
		}
	}
}
