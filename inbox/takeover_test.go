package inbox_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

func TestStopFinishesTheRunningEventAndReleasesTheLease(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	started, finish := make(chan struct{}), make(chan struct{})
	first := e.consumer(t, inbox.Config{}, func(ctx context.Context, tx pgx.Tx, event *inbox.Event) error {
		if event.Version == 1 {
			close(started)
			<-finish
		}
		return record(ctx, tx, event)
	})
	second := e.consumer(t, inbox.Config{}, record)
	first.SetExpiry(time.Hour) // so the second instance can take over only if the first one releases the lease
	second.SetExpiry(time.Hour)
	stop := start(t, first)
	e.publish(t, message("a", 1), message("a", 2))
	<-started
	start(t, second)
	stopped := make(chan struct{})
	go func() { stop(); close(stopped) }()
	e.publish(t, message("a", 3))
	select {
	case <-stopped:
		t.Fatal("the consumer stopped while a handler was running")
	case <-time.After(100 * time.Millisecond):
	}
	if second.Stats().Active {
		t.Error("both instances are active")
	}
	close(finish)
	<-stopped
	e.waitApplied(t, "a", 1, 2, 3)
	if first.Stats().Handled == 0 || second.Stats().Handled == 0 || second.Stats().Failures > 0 {
		t.Errorf("first: %+v, second: %+v", first.Stats(), second.Stats())
	}
}

// TestReplacedInstanceAppliesNothing moves the lease to another instance. The former one can notice this only when it applies an event.
func TestReplacedInstanceAppliesNothing(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	c := e.consumer(t, inbox.Config{}, record)
	c.SetExpiry(time.Hour)
	c.SetSaveInterval(time.Hour) // so it does not check its lease in the background
	start(t, c)
	e.publish(t, message("a", 1))
	e.waitApplied(t, "a", 1)
	testkit.Exec(t, e.url, "UPDATE tidegate_inbox.reader SET holder = gen_random_uuid(); UPDATE tidegate_inbox.active SET holder = gen_random_uuid()")
	e.publish(t, message("a", 2), message("b", 1))
	testkit.Eventually(t, 10*time.Second, func() bool { return !c.Stats().Active }, "the instance has noticed that it was replaced")
	if n := e.effects(t); n != 1 {
		t.Errorf("%d effects", n)
	}
	testkit.Exec(t, e.url, "UPDATE tidegate_inbox.reader SET beat = '-infinity'")
	e.waitApplied(t, "a", 1, 2)
	e.waitApplied(t, "b", 1)
}

// TestEventIsAppliedOnceIfACommitOrItsReplyIsLost cuts the connection before PostgreSQL receives a COMMIT, or before its reply arrives.
func TestEventIsAppliedOnceIfACommitOrItsReplyIsLost(t *testing.T) {
	t.Parallel()
	e := newEnv(t, jetstream.StreamConfig{})
	proxy, proxied := testkit.ProxyURL(t, e.url)
	cuts := []*testkit.CommitCut{
		proxy.CutCommit(testkit.CommitReplyLost, "outbox/a-1"), proxy.CutCommit(testkit.CommitLost, "outbox/a-2"),
		proxy.CutCommit(testkit.CommitReplyLost, "outbox/b-2"),
	}
	start(t, e.consumerOn(t, inbox.Pgx(e.pool(t, proxied+unprepared), record), inbox.Config{}))
	for v := 1; v <= 3; v++ {
		e.publish(t, message("a", v), message("b", v))
	}
	e.waitApplied(t, "a", 1, 2, 3)
	e.waitApplied(t, "b", 1, 2, 3)
	for i, cut := range cuts {
		if !cut.Happened() {
			t.Errorf("commit %d was not cut", i)
		}
	}
}

// TestLostEventsAreAppliedAgainAfterADatabaseRestore restores a backup of the database while an instance is active.
func TestLostEventsAreAppliedAgainAfterADatabaseRestore(t *testing.T) {
	testkit.Long(t)
	pg := testkit.Postgres(t)
	e := newEnvOn(t, pg, natstest.Start(t, nil), jetstream.StreamConfig{})
	start(t, e.consumer(t, inbox.Config{}, record))
	e.publish(t, message("a", 1))
	e.waitApplied(t, "a", 1)
	pg.Backup(t)
	e.publish(t, message("a", 2), message("a", 3))
	e.waitApplied(t, "a", 1, 2, 3)
	pg.Restore(t)
	e.publish(t, message("a", 4))
	e.waitApplied(t, "a", 1, 2, 3, 4)
}
