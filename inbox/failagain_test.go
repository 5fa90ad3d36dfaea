package inbox_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// scriptedReceiver takes the id of an aggregate as the outcomes of its first requests: "FL" is Failed, then Later. It accepts all further ones.
type scriptedReceiver struct {
	mu sync.Mutex
	// sent holds the versions that were sent, by aggregate, as in "112".
	sent map[string]string
}

func (r *scriptedReceiver) Await(context.Context, string) (receiver.Turn, error) { return r, nil }

func (*scriptedReceiver) Waiting() receiver.Wait { return receiver.Wait{} }
func (*scriptedReceiver) Unable() bool           { return false }
func (*scriptedReceiver) Workers() int           { return 4 }
func (*scriptedReceiver) SetFull(bool)           {}
func (*scriptedReceiver) Cancel()                {}

func (r *scriptedReceiver) Send(_ context.Context, e *receiver.Event) receiver.Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	script := strings.TrimPrefix(e.Subject, "outbox.order.")
	n := len(r.sent[script])
	r.sent[script] += e.Header["Tidegate-Version"][0]
	if n >= len(script) {
		return receiver.Result{Outcome: receiver.Accepted}
	}
	outcomes := map[byte]receiver.Outcome{'F': receiver.Failed, 'L': receiver.Later, 'R': receiver.Refused, 'A': receiver.Aside}
	return receiver.Result{Outcome: outcomes[script[n]], Reason: script[:n+1], After: 24 * time.Hour}
}

// wantSent waits for as many requests of an aggregate as want has versions, and compares them.
func (r *scriptedReceiver) wantSent(t *testing.T, script, want string) {
	t.Helper()
	var got string
	testkit.Eventually(t, time.Minute, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		got = r.sent[script]
		return len(got) >= len(want)
	}, "the versions %s of %s are sent", want, script)
	if got != want {
		t.Fatalf("the versions %s of %s were sent, want %s", got, script, want)
	}
}

// awaitResting returns the parked events once there are n, each with an event behind it, and none is due or under way.
func awaitResting(t *testing.T, c *inbox.Consumer, n int) (parked []inbox.Parked) {
	t.Helper()
	isBusy := func(p inbox.Parked) bool {
		return p.Waiting != 1 || p.RetryAt != nil && time.Until(*p.RetryAt) < time.Hour
	}
	testkit.Eventually(t, 20*time.Second, func() bool {
		var err error
		parked, err = c.Parked(t.Context())
		return err == nil && len(parked) == n && !slices.ContainsFunc(parked, isBusy)
	}, "every event that was not accepted is parked, and not due")
	return parked
}

func retryAll(t *testing.T, c *inbox.Consumer) {
	t.Helper()
	if _, err := c.Retry(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// No pause ends by itself here, so each Retry leads to exactly one request for each aggregate.
func TestParkedEventOutlastsEverySequenceOfOutcomes(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	var scripts []string
	for _, first := range "FA" { // the outcomes that park an event
		for _, second := range "FLRA" {
			for _, third := range "FLRA" {
				script := string([]rune{first, second, third})
				scripts = append(scripts, script)
				e.publish(t, message(script, 1), message(script, 2))
			}
		}
	}

	app := &scriptedReceiver{sent: map[string]string{}}
	c := e.consumer(t, inbox.Config{Attempts: 1}, record)
	c.SetExpiry(time.Hour)
	startIn(receiver.With(context.Background(), app), t, c)
	for requests := 1; requests <= 3; requests++ {
		for _, script := range scripts {
			app.wantSent(t, script, strings.Repeat("1", requests))
		}
		for _, p := range awaitResting(t, c, len(scripts)) {
			outcomes := strings.TrimPrefix(p.Subject, "outbox.order.")[:requests]
			reason := strings.TrimRight(outcomes, "L") // an outage says nothing about the event
			needsOperator := strings.HasSuffix(outcomes, "F")
			if p.Attempts != strings.Count(outcomes, "F") || p.Error != reason || (p.RetryAt == nil) != needsOperator {
				t.Fatalf("after %s: %d attempts, error %q, retry at %v", outcomes, p.Attempts, p.Error, p.RetryAt)
			}
		}
		retryAll(t, c)
	}
	for _, script := range scripts {
		app.wantSent(t, script, "11112")
	}
}

func TestParkedEventOutlastsEveryFailureOfItsHandler(t *testing.T) {
	t.Parallel()
	run := func(sql string) inbox.PgxHandler {
		return func(ctx context.Context, tx pgx.Tx, _ *inbox.Event) error {
			_, err := tx.Exec(ctx, sql)
			return err
		}
	}
	failures := []struct {
		reason string
		handle inbox.PgxHandler
	}{
		{"locked", func(context.Context, pgx.Tx, *inbox.Event) error { return errors.New("locked") }},
		{"panic", func(context.Context, pgx.Tx, *inbox.Event) error { panic("nil map") }},
		{"40001", run("DO $$ BEGIN RAISE serialization_failure; END $$")},
		{"23505", run("INSERT INTO checked_at_commit VALUES (1), (1)")},
		{"57P01", run("SELECT pg_terminate_backend(pg_backend_pid())")},
	}

	e := newEnv(t, jetstream.StreamConfig{})
	testkit.Exec(t, e.url, "CREATE TABLE checked_at_commit (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
	e.publish(t, message("a", 1), message("a", 2))
	var step atomic.Int64
	c := e.consumer(t, inbox.Config{Attempts: 1}, func(ctx context.Context, tx pgx.Tx, event *inbox.Event) error {
		n := int(step.Load())
		if err := record(ctx, tx, event); err != nil || event.Version > 1 || n == len(failures) {
			return err
		}
		return failures[n].handle(ctx, tx, event)
	})
	c.SetExpiry(time.Hour)
	start(t, c)
	for n, failure := range failures {
		if p := awaitResting(t, c, 1)[0]; p.Attempts != n+1 || !strings.Contains(p.Error, failure.reason) {
			t.Fatalf("%d attempts and the error %q, want %d and %q", p.Attempts, p.Error, n+1, failure.reason)
		}
		step.Add(1)
		retryAll(t, c)
	}
	e.waitApplied(t, "a", 1, 2)
}
