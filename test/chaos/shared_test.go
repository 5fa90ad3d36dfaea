package chaos_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const (
	instanceArg   = "instance" // makes the test binary an instance of the inbox
	sharedSubject = "outbox.order.{partition:8}"
)

// instance is a process that shares the partitions with others.
type instance struct {
	*testkit.Process
	name string
	pg   *testkit.Proxy
	call testkit.Call
	away bool
}

func runInstance(postgresURL, natsURL string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	pool, err := pgxpool.New(ctx, postgresURL)
	if err != nil {
		return err
	}
	defer pool.Close()
	conn, err := nats.Connect(natsURL, nats.MaxReconnects(-1), nats.RetryOnFailedConnect(true))
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	consumer, err := inbox.New(js, inbox.PgxBatch(pool, new(batcher).record),
		inbox.Config{Name: "chaos", Stream: env.Stream, Subjects: []string{sharedSubject}, Timeout: 10 * time.Second})
	if err != nil {
		return err
	}
	return consumer.Run(ctx)
}

// batcher refuses one event in 300 until it has failed alone, so that batches are split and events parked.
type batcher struct{ failed sync.Map }

func (b *batcher) record(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
	var batch pgx.Batch
	var refusal error
	for _, e := range events {
		batch.Queue("INSERT INTO applied (id, aggregate_type, aggregate_id, pid, batch) VALUES ($1, $2, $3, $4, $5)",
			e.ID, e.AggregateType, e.AggregateID, os.Getpid(), len(events))
		if _, failed := b.failed.Load(e.ID); !failed && crc32.ChecksumIEEE([]byte(e.ID))%300 == 0 {
			if refusal = errors.New("not yet"); len(events) == 1 {
				b.failed.Store(e.ID, true)
			}
		}
	}
	return errors.Join(tx.SendBatch(ctx, &batch).Close(), refusal)
}

// share starts three instances.
func (s *system) share() {
	testkit.Exec(s.t, s.URL, inbox.Schema+"ALTER TABLE applied ADD pid int, ADD batch int")
	for n := range 3 {
		link, url := testkit.ProxyURL(s.t, s.URL)
		i := &instance{name: fmt.Sprint("inbox ", n), pg: link, call: testkit.Call{Args: []string{instanceArg, url, s.Admin}}}
		s.instances = append(s.instances, i)
		s.join(i)
	}
}

func (s *system) join(i *instance) {
	i.Process, i.away = s.keepLog(i.name, testkit.Self(s.t).Start(s.t, i.call)), false
}

func (s *system) instanceFaults(random *rand.Rand) []fault {
	t, i := s.t, s.instances[random.IntN(len(s.instances))]
	links := linkFaults(i.name+" to PostgreSQL", []*testkit.Proxy{i.pg})
	return []fault{
		{i.name, "stopped", func() { i.away = true; i.Signal(t, syscall.SIGTERM) }, func() { s.join(i) }},
		{i.name, "killed", func() { i.away = true; i.Kill(t) }, func() { s.join(i) }},
		{i.name, "frozen", func() { i.Signal(t, syscall.SIGSTOP) }, func() { i.Signal(t, syscall.SIGCONT) }},
		links[random.IntN(len(links))],
	}
}

// loseInstance kills an instance and does not replace it: the others have to apply the last events of its partitions.
func (s *system) loseInstance() {
	s.instances[0].away = true
	s.instances[0].Kill(s.t)
	s.pass(time.Second)
}

func (s *system) checkSharing() {
	count := func(query string) int { return testkit.Value[int](s.t, s.URL, query) }
	processes, batched := count("SELECT count(DISTINCT pid) FROM applied"), count("SELECT count(*) FROM applied WHERE batch > 1")
	parked := count("SELECT coalesce(pg_sequence_last_value('tidegate_inbox.parked_id_seq'), 0)")
	s.t.Logf("%d processes applied events, %d of them in batches; about %d were parked or waited", processes, batched, parked)
	if processes < 2 || batched == 0 || parked == 0 {
		s.t.Error("no work was shared, batched or parked: the run proves too little")
	}
}
