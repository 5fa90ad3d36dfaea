package inbox_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func waitUntilWorking(t *testing.T, c *inbox.Consumer, active bool) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, func() bool {
		s := c.Stats()
		return s.Active == active && s.Problem == ""
	}, "the instance has no problem, and Active is %v", active)
}

func waitForProblem(t *testing.T, c *inbox.Consumer, text string) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, func() bool { return strings.Contains(c.Stats().Problem, text) }, "the problem is %q", text)
}

func TestRunReturnsWhenTheConnectionIsClosedForGood(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]struct {
		partitions     int
		standby, batch bool
	}{
		"active": {}, "standby": {standby: true}, "batches": {batch: true},
		"partitions": {partitions: 4}, "member without a partition": {partitions: 1, standby: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e, cfg := newEnv(t, jetstream.StreamConfig{}), inbox.Config{Partitions: mode.partitions}
			if mode.standby {
				first := e.consumer(t, cfg, record)
				start(t, first)
				waitUntilWorking(t, first, true)
			}
			conn, err := nats.Connect(e.server.URL(), nats.MaxReconnects(1), nats.ReconnectWait(time.Millisecond))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if e.js, err = jetstream.New(conn); err != nil {
				t.Fatal(err)
			}
			store := inbox.Pgx(e.pool(t, e.url), record)
			if mode.batch {
				store = inbox.PgxBatch(e.pool(t, e.url), func(context.Context, pgx.Tx, []*inbox.Event) error { return nil })
			}
			c, result := e.consumerOn(t, store, cfg), make(chan error, 1)
			go func() { result <- c.Run(t.Context()) }()
			waitUntilWorking(t, c, !mode.standby)

			if mode.standby {
				conn.Close() // the first instance stays active
			} else {
				e.server.Stop()
			}
			testkit.Eventually(t, 20*time.Second, func() bool { return len(result) > 0 }, "Run returns")
			if err := <-result; !errors.Is(err, nats.ErrConnectionClosed) || c.Stats().Problem != err.Error() {
				t.Errorf("Run returned %v, with %+v", err, c.Stats())
			}
			if released := testkit.Value[bool](t, e.url, "SELECT beat = '-infinity' FROM tidegate_inbox.reader"); released == mode.standby {
				t.Errorf("the lease is released: %v", released)
			}
			if err := c.Run(t.Context()); !errors.Is(err, nats.ErrConnectionClosed) {
				t.Errorf("the next Run returned %v", err)
			}
		})
	}
}

func TestAnInstanceThatCannotWorkIsNoStandby(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	all := []*inbox.Consumer{e.consumer(t, inbox.Config{}, record), e.consumer(t, inbox.Config{}, record)}
	for i, c := range all {
		waitForProblem(t, c, "not running")
		start(t, c)
		waitUntilWorking(t, c, i == 0)
	}
	reportedUntil := func(problem string, repair func()) {
		t.Helper()
		for _, c := range all {
			waitForProblem(t, c, problem)
		}
		repair()
		testkit.Eventually(t, time.Minute, func() bool {
			a, b := all[0].Stats(), all[1].Stats()
			return a.Problem+b.Problem == "" && a.Active != b.Active
		}, "both recover from %q", problem)
	}

	if err := e.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	reportedUntil("stream not found", func() { e.createStream(t, jetstream.StreamConfig{}) })
	e.server.Stop()
	reportedUntil("NATS is not connected", e.server.Restart)

	if _, err := testkit.Connect(t, e.url).Exec(t.Context(), "BEGIN; LOCK tidegate_inbox.reader"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, func() bool { return all[0].Stats().Problem != "" && all[1].Stats().Problem != "" }, "both report that their statements hang")
}
