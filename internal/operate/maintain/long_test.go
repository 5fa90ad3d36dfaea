package maintain_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// delays returns the 50th and 99th percentile of the time from commit to stream, of the messages after a stream sequence, and the last
// stream sequence.
func delays(t *testing.T, s *env.System, after uint64) (p50, p99 time.Duration, last uint64) {
	t.Helper()
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	last = stream.CachedInfo().State.LastSeq
	consumer, err := s.JS.OrderedConsumer(t.Context(), env.Stream, jetstream.OrderedConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: after + 1, HeadersOnly: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	messages, err := consumer.Messages() // consumer.Next creates a consumer for each message, and can be slower than the writer
	if err != nil {
		t.Fatal(err)
	}
	defer messages.Stop()

	var all []time.Duration
	for seq := after; seq < last; {
		m, err := messages.Next()
		if err != nil {
			t.Fatal(err)
		}
		meta, err := m.Metadata()
		if err != nil {
			t.Fatal(err)
		}
		committed, err := time.Parse(time.RFC3339Nano, m.Headers().Get(event.HeaderCommittedAt))
		if err != nil {
			t.Fatal(err)
		}
		all, seq = append(all, meta.Timestamp.Sub(committed)), meta.Sequence.Stream
	}
	slices.Sort(all)
	return all[len(all)/2], all[len(all)*99/100], last
}

// TestMillionRowsAreDeletedWhileEventsArePublished also logs the time from commit to stream with and without maintenance, in pairs.
func TestMillionRowsAreDeletedWhileEventsArePublished(t *testing.T) {
	testkit.Long(t)
	const rows, pairs = 1_000_000, 5
	s := newScene(t, env.Options{
		Config: env.Config + "slot: {snapshot: skip}\nretention: {keep: 1h}\n", Program: testkit.PlainBinary(t),
		Setup: fmt.Sprintf(`ALTER TABLE outbox DISABLE TRIGGER record;
			INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
				SELECT 'old', g %% 10000, 'made', jsonb_build_object('pad', repeat('x', 200)), now() - '1 day'::interval FROM generate_series(1, %d) g;
			ALTER TABLE outbox ENABLE TRIGGER record;`, rows),
	})
	s.Start(t)
	writer := load.Write(t, s.URL, 100, 1)
	s.AwaitStored(t, 1000)

	// The maintainer pauses after each part of the rows.
	m := maintainer(t, s)
	paused, resume, ended := make(chan struct{}), make(chan struct{}), make(chan error)
	part := 1
	m.Progress = func(task string, deleted int64) {
		if strings.HasPrefix(task, "deleting") && int(deleted) >= part*rows/pairs {
			part++
			paused <- struct{}{}
			<-resume
		}
	}
	_, _, last := delays(t, s, 0)
	go func() {
		_, err := m.Run(t.Context())
		ended <- err
	}()
	var with, without []time.Duration
	for range pairs {
		began := time.Now()
		<-paused
		took := time.Since(began)
		p50, p99, next := delays(t, s, last)
		t.Logf("with maintain: %d messages in %v, commit to stream p50 %v, p99 %v", next-last, took, p50, p99)
		with, last = append(with, p99), next

		s.AwaitStored(t, 1000)
		p50, p99, next = delays(t, s, last)
		t.Logf("without: %d messages, commit to stream p50 %v, p99 %v", next-last, p50, p99)
		without, last = append(without, p99), next
		resume <- struct{}{}
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	writer.End()
	if n := testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM outbox WHERE aggregate_type = 'old'"); n != 0 {
		t.Errorf("%d old rows are left", n)
	}
	testkit.AllStored(t, time.Minute, s.URL, s.NATS, env.Stream, s.Table)
	slices.Sort(with)
	slices.Sort(without)
	t.Logf("median p99: %v with maintain, %v without", with[pairs/2], without[pairs/2])
}

// TestMaintainedTableDoesNotGrow runs ten cycles of insert, publish and maintain. Only autovacuum cleans up.
func TestMaintainedTableDoesNotGrow(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newScene(t, env.Options{
		Config: env.Config + "retention: {keep: 1h}\n", Program: testkit.PlainBinary(t), Postgres: []testkit.PGOption{testkit.Conf("autovacuum_naptime", "1s")},
	})
	s.Start(t)
	m := maintainer(t, s)
	var second, last int64
	for cycle := 1; cycle <= 10; cycle++ {
		testkit.Exec(t, s.URL, insertOld, 20_000)
		r := run(t, m)
		if r.Deleted != 20_000 {
			t.Fatalf("cycle %d deleted %d rows", cycle, r.Deleted)
		}
		last = r.Bytes + r.IndexBytes
		if cycle == 2 {
			second = last
		}
		t.Logf("cycle %d: table %d bytes, indexes %d bytes", cycle, r.Bytes, r.IndexBytes)

		testkit.Eventually(t, time.Minute, func() bool { return run(t, m).DeadRows == 0 }, "autovacuum has cleaned up")
		// Up to version 15, PostgreSQL reuses a deleted page of an index only when the slot's catalog_xmin has passed the deletion. The slot
		// can advance to a checkpoint.
		now := testkit.Value[int64](t, s.URL, "SELECT pg_current_xact_id()::text::bigint")
		testkit.Eventually(t, time.Minute, func() bool {
			testkit.Exec(t, s.URL, "CHECKPOINT")
			run(t, m)
			return testkit.Value[int64](t, s.URL, "SELECT catalog_xmin::text::bigint FROM pg_replication_slots") > now
		}, "the slot has advanced")
	}
	if last > second+second/20 { // pages of an index on uuids split at random
		t.Errorf("after ten cycles the table has %d bytes with its indexes, after two it had %d", last, second)
	}
}
