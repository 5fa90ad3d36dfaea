package inbox_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func withAndWithoutPartitions(t *testing.T, test func(t *testing.T, e *env, cfg inbox.Config)) {
	t.Parallel()
	for _, n := range []int{0, 2} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			if n > 0 {
				testkit.Long(t)
			}
			test(t, newEnv(t, jetstream.StreamConfig{}), inbox.Config{Partitions: n, Subjects: []string{"outbox.order.*"}, Timeout: time.Hour})
		})
	}
}

// holding returns a handler in which aggregate "a" waits until open is called.
func holding() (handle inbox.PgxHandler, open func()) {
	gate := make(chan struct{})
	return func(ctx context.Context, tx pgx.Tx, ev *inbox.Event) error {
		if ev.AggregateID == "a" {
			<-gate
		}
		return record(ctx, tx, ev)
	}, sync.OnceFunc(func() { close(gate) })
}

func (e *env) waitTrue(t *testing.T, query string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[bool](t, e.url, query) }, "%s", query)
}

func (e *env) purgeBefore(t *testing.T, seq uint64) {
	t.Helper()
	stream, err := e.js.Stream(t.Context(), "OUTBOX")
	if err == nil {
		err = stream.Purge(t.Context(), jetstream.WithPurgeSequence(seq))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestPurgedEventsThatWereOnlyInMemoryAreReported(t *testing.T) {
	testkit.Long(t)
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		e.publish(t, versions(3, "a")...)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var first *inbox.Consumer
		first = e.member(t, cfg, func(context.Context, pgx.Tx, *inbox.Event) error {
			defer stop()
			testkit.Eventually(t, time.Minute, func() bool { return first.Stats().Lag == 3 }, "the stream was looked at")
			return nil
		})
		if err := first.Run(ctx); err != nil {
			t.Fatal(err)
		}
		e.purgeBefore(t, 4)
		var log logBuffer
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		next := e.member(t, cfg, record)
		start(t, next)
		e.publish(t, message("a", 4))
		e.waitApplied(t, "a", 4)
		if n := next.Stats().Missed; n != 2 || !log.has("has dropped messages") {
			t.Errorf("%d missed, want 2 and an error in the log", n)
		}
	})
}

func TestBacklogThatIsPurgedWhileReadingIsCounted(t *testing.T) {
	testkit.Long(t)
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		for i, left := range []int{0, 5} {
			e.publish(t, versions(250*(i+1), "a")[250*i:]...)
			handle, open := holding()
			c := e.member(t, cfg, handle)
			stop := start(t, c)
			t.Cleanup(open)
			testkit.Eventually(t, time.Minute, func() bool { return c.Stats().Lag > 0 }, "reading has begun")
			e.purgeBefore(t, uint64(250*(i+1)+1-left))
			open()
			testkit.Eventually(t, time.Minute, func() bool { return c.Stats().Handled+c.Stats().Missed >= 250 }, "each event is applied or counted")
			stop()
		}
	})
}

func TestIDsBeyondTheSavedPositionAreKept(t *testing.T) {
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		cfg.KeepIDs = time.Millisecond
		handle, open := holding()
		defer open()
		c := e.member(t, cfg, handle)
		c.SetLeastKeep(0)
		start(t, c)
		e.publish(t, message("b", 1))
		e.waitTrue(t, "SELECT EXISTS (SELECT FROM tidegate_inbox.reader WHERE seq = 1)")
		e.publish(t, message("a", 1), message("b", 2))
		e.waitApplied(t, "b", 1, 2)
		testkit.Exec(t, e.url, "INSERT INTO tidegate_inbox.processed VALUES ('billing', 'old', now() - interval '1 day')")
		e.waitTrue(t, "SELECT NOT EXISTS (SELECT FROM tidegate_inbox.processed WHERE msg_id = 'old')")
		if !testkit.Value[bool](t, e.url, "SELECT EXISTS (SELECT FROM tidegate_inbox.processed WHERE msg_id ~ 'b-2')") {
			t.Error("the id of an event that the next instance reads again was removed")
		}
	})
}

// The server keeps running and the connections stay open, as with pg_restore.
func TestTablesRestoredInPlaceLoseNothing(t *testing.T) {
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		start(t, e.consumer(t, cfg, record))
		start(t, e.consumer(t, cfg, record))
		e.publishVersion(t, 1)
		e.waitTrue(t, "SELECT EXISTS (SELECT FROM tidegate_inbox.reader WHERE seq = 16)")
		dump, restore := "LOCK tidegate_inbox.reader;", "LOCK tidegate_inbox.reader; DELETE FROM effect WHERE version = 2;"
		for _, table := range []string{"reader", "active", "sharing", "processed"} {
			dump += fmt.Sprintf("CREATE TABLE %s AS TABLE tidegate_inbox.%[1]s;", table)
			restore += fmt.Sprintf("DELETE FROM tidegate_inbox.%s; INSERT INTO tidegate_inbox.%[1]s TABLE %[1]s;", table)
		}
		testkit.Exec(t, e.url, dump)
		e.publishVersion(t, 2)
		e.waitTrue(t, "SELECT seq = 32 FROM tidegate_inbox.reader")
		testkit.Exec(t, e.url, restore)
		e.wantVersions(t, 2)
	})
}

// Partitions notice a restore one by one, so a position can be looked up by its time twice.
func TestPositionInARestoredStreamHasATime(t *testing.T) {
	testkit.Long(t)
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		e.publish(t, message("a", 1))
		e.publish(t, message("a", 2))
		testkit.Exec(t, e.url, `INSERT INTO tidegate_inbox.reader VALUES ('billing', 'former', 9, extract(epoch FROM now() + '1 h') * 1e9, 9, '')`)
		stop := start(t, e.member(t, cfg, record))
		e.waitTrue(t, "SELECT seq = 2 FROM tidegate_inbox.reader")
		stop()
		if testkit.Value[bool](t, e.url, "SELECT stored = 0 FROM tidegate_inbox.reader") {
			t.Error("the position has lost its time")
		}
	})
}
