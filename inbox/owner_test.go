package inbox_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

// elsewhere returns an environment with the same database, and a stream OUTBOX on another server.
func (e *env) elsewhere(t testing.TB) *env {
	t.Helper()
	other := newEnv(t, jetstream.StreamConfig{})
	other.url = e.url
	return other
}

// rows returns all rows of the consumer's tables, with the transactions that wrote them.
func (e *env) rows(t testing.TB) (all string) {
	t.Helper()
	for _, table := range testkit.Column[string](t, e.url, "SELECT tablename::text FROM pg_tables WHERE schemaname = 'tidegate_inbox' ORDER BY 1") {
		all += fmt.Sprintln(table, testkit.Column[string](t, e.url, "SELECT xmin || ' ' || r::text FROM tidegate_inbox."+table+" r ORDER BY 1"))
	}
	return all
}

// refusal runs a consumer in the background. The function waits for the error that ends it.
func refusal(t testing.TB, c *inbox.Consumer) func() string {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(time.Minute))
	result := make(chan error, 1)
	go func() { defer cancel(); result <- c.Run(ctx) }()
	return func() string { return fmt.Sprint(<-result) }
}

func TestInstanceOfAnotherStreamIsRefusedThroughAPoolerAndAcrossARestart(t *testing.T) {
	testkit.Long(t)
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		pooled := *e
		pooled.url = testkit.PgBouncer(t, e.url, "default_pool_size = 4") + "&default_query_exec_mode=exec"
		other := pooled.elsewhere(t)
		other.publish(t, message("x", 1))
		var ownerLog, otherLog logBuffer
		cfg.Logger = slog.New(slog.NewTextHandler(&ownerLog, nil))
		stop := start(t, pooled.consumer(t, cfg, record))
		e.publish(t, message("a", 1))
		e.waitApplied(t, "a", 1)
		owner := pooled.consumer(t, cfg, record)
		cfg.Logger = slog.New(slog.NewTextHandler(&otherLog, nil))
		newcomer := other.consumer(t, cfg, record)
		newcomer.SetSaveInterval(time.Hour) // it shows itself to the owner for two of these, or until the test interrupts that
		refused := refusal(t, newcomer)
		testkit.Eventually(t, 10*time.Second, func() bool { return otherLog.has("belongs to another stream") }, "the newcomer waits")
		stop()
		start(t, owner)

		testkit.Eventually(t, time.Minute, func() bool { return owner.Stats().Contested == 1 && ownerLog.has("contested") }, "the owner reports it")
		e.waitTrue(t, "SELECT count(pg_cancel_backend(pid)) = 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'")
		stream := testkit.Value[string](t, e.url, "SELECT stream FROM tidegate_inbox.reader")
		if got := refused(); !strings.Contains(got, "instances that read "+stream) || !strings.Contains(got, "its own database") {
			t.Errorf("the newcomer ended with: %s", got)
		}

		e.publish(t, message("a", 2))
		e.waitApplied(t, "a", 1, 2)
		e.waitApplied(t, "x")
	})
}

// The test itself gives the owner's signs of life, so any other change is the newcomer's. They are old, so the lease is free all along.
func TestRefusedInstanceChangesNoRow(t *testing.T) {
	testkit.Long(t)
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		stop := start(t, e.consumer(t, cfg, record))
		e.publish(t, message("a", 1))
		e.waitApplied(t, "a", 1)
		stop()
		if _, err := e.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "PREVIEW"}); err != nil {
			t.Fatal(err)
		}
		cfg.Name, cfg.Stream, cfg.Logger = "billing", "PREVIEW", slog.New(slog.NewTextHandler(t.Output(), nil))
		c, err := inbox.New(e.js, inbox.Pgx(e.pool(t, e.url), record), cfg)
		if err != nil {
			t.Fatal(err)
		}
		want := e.rows(t)
		refused, result := refusal(t, c.UseShortIntervals()), make(chan string, 1)
		go func() { result <- refused() }()
		pool := e.pool(t, e.url)
		testkit.Eventually(t, time.Minute, func() bool {
			over := len(result) > 0
			if got := e.rows(t); got != want {
				t.Fatalf("the tables became\n%s\nwant\n%s", got, want)
			}
			if _, err := pool.Exec(t.Context(), "UPDATE tidegate_inbox.reader SET beat = now() - interval '1 hour'"); err != nil {
				t.Fatal(err)
			}
			want = e.rows(t)
			return over
		}, "the newcomer has ended")
		if got := <-result; !strings.Contains(got, "read OUTBOX@") || !strings.Contains(got, "reads PREVIEW@") {
			t.Errorf("the newcomer ended with: %s", got)
		}
	})
}

func TestInstanceOfACopyOfTheStreamIsRefused(t *testing.T) {
	testkit.Long(t)
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		e.publish(t, message("a", 1))
		server, backup := natstest.Start(t, nil), t.TempDir()
		other := newEnvOn(t, testkit.SharedPostgres(t), server, jetstream.StreamConfig{})
		other.url = e.url
		e.server.Stop()
		server.Stop()
		if err := os.CopyFS(backup, os.DirFS(e.server.Options.StoreDir)); err != nil {
			t.Fatal(err)
		}
		server.Options.StoreDir = backup
		e.server.Restart()
		server.Restart()
		other.publish(t, message("x", 1))
		e.publish(t, message("a", 2))
		start(t, e.consumer(t, cfg, record))
		testkit.Eventually(t, 20*time.Second, func() bool {
			return testkit.Value[bool](t, e.url, "SELECT EXISTS (SELECT FROM tidegate_inbox.reader WHERE seq >= 2)")
		}, "the position is beyond the backup")
		if got := refusal(t, other.consumer(t, cfg, record))(); !strings.Contains(got, "reads a copy of OUTBOX@") {
			t.Errorf("the newcomer ended with: %s", got)
		}
		e.waitApplied(t, "x")
	})
}

func TestConsumerMovesToAnotherStreamOnceItsInstancesHaveStopped(t *testing.T) {
	testkit.Long(t)
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		other := e.elsewhere(t)
		stop := start(t, e.consumer(t, cfg, record))
		e.publish(t, message("a", 1))
		e.waitApplied(t, "a", 1)
		stop()
		other.publish(t, message("a", 1), message("a", 2))
		first, second := other.consumer(t, cfg, record), other.consumer(t, cfg, record)
		stop = start(t, first)
		start(t, second)
		e.waitApplied(t, "a", 1, 2)
		stop()
		other.publish(t, message("a", 3))
		e.waitApplied(t, "a", 1, 2, 3)
	})
}

func TestInstanceThatStartsBeforeTheOwnerNoticesARecreatedStreamIsAdmitted(t *testing.T) {
	testkit.Long(t)
	withAndWithoutPartitions(t, func(t *testing.T, e *env, cfg inbox.Config) {
		owner := e.consumer(t, cfg, record)
		stop := start(t, owner)
		e.publish(t, message("a", 1))
		e.waitApplied(t, "a", 1)
		next := e.consumer(t, cfg, record)
		if err := e.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
			t.Fatal(err)
		}
		e.createStream(t, jetstream.StreamConfig{})
		start(t, next)
		e.publish(t, message("a", 2))
		e.waitApplied(t, "a", 1, 2)
		stop()
		e.publish(t, message("a", 3))
		e.waitApplied(t, "a", 1, 2, 3)
		if n := owner.Stats().Contested; n != 0 {
			t.Errorf("contested %d times", n)
		}
	})
}
