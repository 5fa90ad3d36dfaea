// Package inbox applies the events that tidegate publishes, each one once and in order, to a PostgreSQL database.
//
// JetStream delivers at least once. A Consumer records the id of each event in the transaction in which your handler applies
// it, so every event takes effect exactly once, also if a process or server is killed. Several workers handle different aggregates
// at the same time; the events of one aggregate are handled one after the other, in the order of the stream.
//
//   - Effects outside the transaction, such as an e-mail, happen at least once: the transaction may have to be repeated.
//   - An event whose handler fails is parked in the table tidegate_inbox.parked and tried again, with growing pauses. Later
//     events of its aggregate wait behind it. Other aggregates continue, until Config.MaxParked is reached or a marker of
//     their table has to wait.
//   - Any number of instances may run under one name. One is active, the others stand by and take over. With
//     Config.Partitions they share the work.
//
// The tables are created by Schema, in the database that the handler writes to.
package inbox

import (
	"cmp"
	"context"
	_ "embed" // for Schema
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// Schema is the SQL that creates the consumer's tables, in the schema tidegate_inbox. It is safe to run again. A semicolon
// before a line break always ends a statement, so migration tools may split it there.
//
//go:embed schema.sql
var Schema string

// StartAtEnd is a Config.StartSequence: begin with the first message that is stored after the consumer's first start.
const StartAtEnd = ^uint64(0)

// Config configures a Consumer. Name and Stream are required.
type Config struct {
	// Name identifies the consumer in its database, for one stream at a time. A consumer with another name starts over.
	Name   string
	Stream string
	// Subjects selects messages, such as "outbox.order.>". They must not overlap. Empty: the whole stream. Several need nats-server 2.10.
	// A subject that is added later begins at the consumer's present position. To read it from the start, use another Name.
	Subjects []string
	// Partitions divides the aggregates into this many parts, at most 1024, which the instances of this Name share evenly. Each
	// instance receives all messages of Subjects and applies those of its partitions, so the bridge may have another number, or none.
	// A token {partition:N} in Subjects sets it too, and matches like "*". Default: one instance is active.
	Partitions int
	// Workers is how many events are handled at the same time, each on a database connection. One more connection is needed.
	// Default: 8, or as many as the connection pool allows: 3 with pgxpool's default on up to 4 CPUs.
	Workers int
	// Timeout is how long a handler may take, and how long the open transaction of a frozen instance may block its event. Default: 1 minute.
	Timeout time.Duration
	// Attempts is how often a failing event is tried before it waits for an operator. The pause before the next attempt grows
	// from a second to an hour, so the default of 16 spans about ten hours.
	Attempts int
	// MaxParked is how many events may be parked or wait behind parked ones before the consumer stops reading. They are counted once a
	// second, so a backlog can exceed it. Default: 10,000.
	MaxParked int
	// DiscardStale skips events whose Version is lower than that of an event of the same aggregate that was applied. It is for
	// handlers that store an aggregate's latest state, and must not go back when an old event is published again.
	DiscardStale bool
	// VersionsRestart limits DiscardStale to events that were repaired or replayed. Set it if an aggregate's versions can start again, as those
	// of a feature do that is deleted and created again. The other events must be in order.
	VersionsRestart bool
	// StartSequence and StartTime set where the first start begins. Default: with the first message of the stream.
	StartSequence uint64
	StartTime     time.Time
	// KeepIDs is the shortest time for which the ids of events are kept. An event that is published again after its id was
	// removed is applied again. Ids are always kept for the stream's max_age plus a day. If the stream has no max_age, the
	// default is to keep them without limit, and they are always kept for eight days.
	KeepIDs time.Duration
	// Logger receives the log. Default: slog.Default().
	Logger *slog.Logger
	// BatchSize is the most events that a handler of PgxBatch or SQLBatch gets at once. A batch also ends with the event that
	// brings it to 4 MiB, and never waits for more events. Default: 500; at most 10,000.
	BatchSize int
}

// Consumer applies the events of one stream.
type Consumer struct {
	js    jetstream.JetStream
	store Store
	cfg   Config
	log   *slog.Logger
	stats stats
	tuning
	// receiver takes the place of the handler. It is nil except in tidegate deliver.
	receiver receiver.Receiver

	// streams holds the streamIDs that Config.Stream has had for this instance. After its first session.open, it also holds "".
	streams map[string]bool
	// admitted is what admit found last.
	admitted tenure
	charset  charset
	// subjects is Config.Subjects as the table reader has it.
	subjects string
	// mayNote means that the role may write the notes of package inboxnote.
	mayNote bool
	// firstStart is zero unless this instance has begun the consumer. lastSeq is the stream's last sequence at that time.
	firstStart struct {
		at      time.Time
		lastSeq uint64
	}
	// sweepPause belongs to the goroutine that reads the stream.
	sweepPause sweepPause
}

// tuning holds the intervals of background work, and the limits of memory. Tests make them smaller.
type tuning struct {
	// beat is how often the position is saved, and parked events that are due are looked for.
	beat time.Duration
	// expiry is how long an instance may save nothing before a standby takes over.
	expiry time.Duration
	// standby is how often a standby looks whether to take over.
	standby time.Duration
	// notice is how long an active instance may take to notice another stream. The waits of admit are multiples of it.
	notice time.Duration
	// grace is how long a holder with other subjects has to return after its lease has expired.
	grace time.Duration
	// watch is how often the stream is looked at.
	watch time.Duration
	// clean is how often old ids are removed.
	clean time.Duration
	// leastKeep is how long ids are kept at least if the stream has no max_age. The outbox then keeps its rows that long, and a recovery may
	// publish them again.
	leastKeep time.Duration
	// pause is the delay before the second attempt of a failed event.
	pause time.Duration
	// silence is how long the stream may send nothing before it is read through another JetStream consumer.
	silence time.Duration
	// maxBlocking is how long a slow aggregate may block reading when the queue is full.
	maxBlocking time.Duration
	// events limits the events in memory.
	events int
}

// validSubject matches tokens between dots. The last one may be ">".
var validSubject = regexp.MustCompile(`^([^\s.>][^\s.]*\.)*[^\s.]+$`)

// New returns a Consumer, which connects when Run is called.
func New(js jetstream.JetStream, store Store, cfg Config) (*Consumer, error) {
	switch {
	case js == nil || store == nil:
		return nil, errors.New("inbox: a JetStream context and a Store are required")
	case cfg.Name == "" || cfg.Stream == "":
		return nil, errors.New("inbox: Config.Name and Config.Stream are required")
	case cfg.Workers < 0 || cfg.Timeout < 0 || cfg.Attempts < 0 || cfg.MaxParked < 0 || cfg.KeepIDs < 0:
		return nil, errors.New("inbox: a negative value in Config")
	case cfg.BatchSize < 0 || cfg.BatchSize > 10_000:
		return nil, fmt.Errorf("inbox: Config.BatchSize is %d: use 1 to 10000, or 0 for the default", cfg.BatchSize)
	case cfg.StartSequence != 0 && !cfg.StartTime.IsZero():
		return nil, errors.New("inbox: Config.StartSequence and Config.StartTime exclude each other")
	}
	if err := cfg.resolvePartitions(); err != nil {
		return nil, err
	}
	for _, subject := range cfg.Subjects {
		if !validSubject.MatchString(subject) {
			return nil, fmt.Errorf("inbox: %q in Config.Subjects is not a valid subject", subject)
		}
	}

	cfg.Timeout = cmp.Or(cfg.Timeout, time.Minute)
	cfg.Attempts = cmp.Or(cfg.Attempts, 16)
	cfg.MaxParked = cmp.Or(cfg.MaxParked, 10_000)
	cfg.BatchSize = cmp.Or(cfg.BatchSize, 500)
	events := 1000
	if store.batches() {
		events = max(events, 4*cfg.BatchSize)
	}

	log := cfg.Logger
	if log == nil {
		log = slog.Default()
	}
	log = log.With("consumer", cfg.Name)

	switch n := store.connections(); {
	case n == 1:
		return nil, errors.New("inbox: the connection pool needs at least 2 connections")
	case n > 0 && n <= cfg.Workers:
		log.Warn("the connection pool is too small for all workers: raise pool_max_conns in pgx's URL, or call SetMaxOpenConns",
			"connections", n, "needed", cfg.Workers+1, "workers", n-1)
		cfg.Workers = n - 1
	case cfg.Workers == 0 && n > 0:
		cfg.Workers = min(8, n-1)
	}
	cfg.Workers = cmp.Or(cfg.Workers, 8)

	return &Consumer{
		js: js, store: store, cfg: cfg, log: log, streams: map[string]bool{},
		tuning: tuning{
			beat:        time.Second,
			expiry:      5 * time.Second,
			standby:     500 * time.Millisecond,
			notice:      5 * time.Second,
			grace:       30 * time.Second,
			watch:       5 * time.Second,
			clean:       time.Minute,
			leastKeep:   8 * 24 * time.Hour,
			pause:       time.Second,
			silence:     2 * time.Second,
			maxBlocking: 5 * time.Second,
			events:      events,
		},
	}, nil
}

// Run applies events until ctx ends. It then completes the handlers that are running, saves the position, lets a standby take
// over, and returns nil. Run returns an error only for what an operator has to change, such as missing tables,
// overlapping subjects, or running instances of this Name that read another stream.
// While PostgreSQL or NATS cannot be reached, PostgreSQL is read-only, or the stream does not exist, it tries again, and Stats.Problem says why.
//
// If the NATS connection is closed for good, Run stops in the same way, and returns an error that wraps nats.ErrConnectionClosed.
// By default nats.go closes it after about two minutes without a server: connect with nats.MaxReconnects(-1).
//
// A Consumer can run once at a time.
func (c *Consumer) Run(ctx context.Context) error {
	c.setProblem("starting")
	// tidegate deliver passes a receiver, which replaces the handler. It is in the context because a field of Config would become public API.
	if c.receiver = receiver.From(ctx); c.receiver != nil {
		c.cfg.Workers = c.receiver.Workers()
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	watched := make(chan error, 1)
	go func() {
		watched <- c.watchConnection(running)
		stop()
	}()
	err := c.runSessions(running)
	stop()
	connectionErr := <-watched
	if err == nil {
		err = connectionErr
	}
	if err == nil || ended(ctx) {
		c.setProblem(notRunning)
		return nil
	}

	what := "inbox"
	if c.receiver != nil { // Its user has started a command, and does not know this package.
		what = "consumer"
	}
	err = fmt.Errorf("%s %s: %w", what, c.cfg.Name, err)
	c.setProblem(err.Error())
	return err
}

// runSessions runs one session after the other, until ctx ends or trying again cannot help.
func (c *Consumer) runSessions(ctx context.Context) error {
	backoff := retry.Backoff{First: minPause, Max: maxPause}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		began := time.Now()
		err := c.session(ctx)
		if ended(ctx) {
			if err != nil && !errors.Is(err, context.Canceled) {
				c.log.Warn("stopped without saving the position; the next instance skips what was applied", "error", err)
			}
			return nil
		}
		if permanent := explain(err); permanent != nil {
			return permanent
		}
		c.setProblem(fmt.Sprint(err))
		if errors.Is(err, errTakenOver) || time.Since(began) > maxPause {
			pause = minPause
		}
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			c.log.Warn("stream not found; trying again", "stream", c.cfg.Stream, "retry_in", pause.String())
		} else {
			c.log.Warn("consumer interrupted; starting again", "error", err, "retry_in", pause.String())
		}
		if !wait(ctx, pause) {
			return nil
		}
	}
}

const (
	minPause = 100 * time.Millisecond
	maxPause = 5 * time.Second
)

func ended(ctx context.Context) bool { return ctx.Err() != nil }

// wait returns false if ctx ends first.
func wait(ctx context.Context, d time.Duration) bool {
	return retry.Sleep(ctx, d) == nil
}
