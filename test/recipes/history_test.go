package recipes_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const (
	historyTables = `CREATE TABLE orders (id int PRIMARY KEY, version int NOT NULL);
		CREATE TABLE applied (n bigserial, consumer text, msg_id text, order_id text, version bigint)`
	historyEvent = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, aggregate_version, payload)
		VALUES ('order', $1::int::text, 'Changed', $2, '{}')`
)

// The steps for all history in docs/consumers.md. The first events have left the stream, the next are in the copy and in the stream, and the last
// are only in the stream. The consumer billing reads production all the time.
func TestANewConsumerGetsAllHistoryInOrder(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			followAllHistory(t, kind)
		})
	}
}

func followAllHistory(t *testing.T, kind string) {
	page, pg := readPage(t, "docs/consumers.md"), testkit.Postgres(t)
	url, server := pg.PlainDatabase(t), testkit.NATS(t)
	scratchURL, scratch := pg.PlainDatabase(t), testkit.NATS(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, historyTables)
	testkit.Exec(t, url, inbox.Schema)
	testkit.Binary(t).Start(t, testkit.Call{
		Args: []string{"run"}, Config: testkit.ConfigText(t, captureConfig, map[string]string{"PG": url, "NATS": server.URL()}),
		Env: map[string]string{"TIDEGATE_SOURCE_KIND": kind},
	}).WaitReady(t, time.Minute)
	js := server.JetStream(t)
	startInbox(t, "billing", url, js)
	w := startWriters(t, url, historyEvent)
	w.awaitMore(t, 100)
	w.stop(t)
	awaitApplied(t, url, "billing", url)
	dropOld(t, js)

	sh := newShell(t, "PRODUCTION_URL="+url, "SCRATCH_URL="+scratchURL, "INBOX_URL="+url)
	w = startWriters(t, url, historyEvent)
	w.awaitMore(t, 50)
	dump := sh.start(page.block(t, "Copy the outbox", "sh"))
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, scratchURL, "SELECT to_regclass('public.outbox') IS NOT NULL")
	}, "the dump has begun")
	w.awaitMore(t, 50)
	w.stop(t)
	sh.finish(dump)
	sh.write("history.yaml", page.config(t, "Publish the copy", scratchURL, scratch.URL()))
	sh.start("exec "+page.block(t, "Publish the copy", "sh")).WaitLog(t, time.Minute, `"msg":"polling"`)
	stop := startInbox(t, "search", url, scratch.JetStream(t))
	awaitApplied(t, url, "search", scratchURL)
	testkit.Eventually(t, time.Minute, func() bool {
		out := sh.run(page.block(t, "Let the consumer read the copy", "sh"))
		return strings.HasPrefix(out, "0\n") && strings.Contains(out, "search")
	}, "the commands show that the copy is published, and list the consumer")
	stop()
	sh.run(page.block(t, "Move it to production", "sh"))
	// A position that stays causes a loss only if the dump is over a minute old.
	if names := testkit.Column[string](t, url, "SELECT consumer FROM tidegate_inbox.reader"); !slices.Equal(names, []string{"billing"}) {
		t.Errorf("the consumers with a position are %q", names)
	}

	startInbox(t, "search", url, js)
	w = startWriters(t, url, historyEvent)
	w.awaitMore(t, 50)
	w.stop(t)
	want := testkit.Column[string](t, url, `SELECT format('%s %s app/public.outbox/%s', aggregate_id, aggregate_version, id) FROM outbox
		ORDER BY aggregate_id, aggregate_version`)
	for _, name := range []string{"billing", "search"} {
		awaitApplied(t, url, name, url)
		got := testkit.Column[string](t, url, "SELECT format('%s %s %s', order_id, version, msg_id) FROM applied WHERE consumer = $1 ORDER BY order_id, n", name)
		if !slices.Equal(got, want) {
			t.Errorf("%s has applied %d events, which are not the outbox's %d in their order", name, len(got), len(want))
		}
	}
	if last := outboxStream(t, js).CachedInfo().State.LastSeq; last != uint64(len(want)) {
		t.Errorf("production's stream has stored %d messages for %d rows", last, len(want))
	}
}

// startInbox runs a consumer that records its events in the table applied.
func startInbox(t *testing.T, name, url string, js jetstream.JetStream) (stop func()) {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	consumer, err := inbox.New(js, inbox.Pgx(pool, func(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
		_, err := tx.Exec(ctx, "INSERT INTO applied (consumer, msg_id, order_id, version) VALUES ($1, $2, $3, $4)", name, e.ID, e.AggregateID, e.Version)
		return err
	}), inbox.Config{Name: name, Stream: "OUTBOX"})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := consumer.Run(ctx); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
		pool.Close()
	}
	t.Cleanup(stop)
	return stop
}

// awaitApplied waits until a consumer has applied as many events as the outbox at outboxURL has rows.
func awaitApplied(t *testing.T, url, name, outboxURL string) {
	t.Helper()
	rows := testkit.Value[int](t, outboxURL, "SELECT count(*) FROM outbox")
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[int](t, url, "SELECT count(*) FROM applied WHERE consumer = $1", name) >= rows
	}, "%s has applied %d events", name, rows)
}

func outboxStream(t *testing.T, js jetstream.JetStream) jetstream.Stream {
	t.Helper()
	stream, err := js.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// dropOld lets a limit of the stream remove all messages but the last. It stands in for max_age, which would race the consumers.
// A wide limit stays, because the bridge otherwise takes the removal for a purge.
func dropOld(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	config := outboxStream(t, js).CachedInfo().Config
	config.Discard = jetstream.DiscardOld
	for _, limit := range []int64{1, 1_000_000} {
		config.MaxMsgs = limit
		if _, err := js.UpdateStream(t.Context(), config); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, time.Minute, func() bool { return outboxStream(t, js).CachedInfo().State.Msgs == 1 }, "one message is left")
	}
}
