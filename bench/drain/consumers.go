package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
)

const (
	partitions  = 6
	partitioned = "outbox.order.{partition:6}"
	// databaseDistance gives round trips of about 2.5 ms, because the proxy's timers fire late. The benchmark prints what it measures.
	databaseDistance = 2 * time.Millisecond
)

// emptyInbox lets a consumer start over. Each build creates its own tables.
const emptyInbox = `DROP SCHEMA IF EXISTS tidegate_inbox CASCADE; DROP TABLE IF EXISTS effect;
CREATE TABLE effect (n bigserial, instance int, id text, aggregate text, subject text, committed timestamptz)`

// application is a way to run bench/consumer.
type application struct {
	workers   int // of each instance; 0: the default
	name      string
	released  bool
	batches   bool
	instances int // that share the partitions; 0: one reads the whole stream
}

// consumers measures applications whose database is at a distance.
type consumers struct {
	*pass
	distant string // the URL of PostgreSQL through the proxy
}

func measureConsumers(ctx context.Context, o *options, out io.Writer) (err error) {
	e, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.close()) }()
	if err := errors.Join(e.buildBridge(ctx, o), e.build(ctx, &o.consumer, "bench/consumer")); err != nil {
		return err
	}
	distant, err := url.Parse(e.postgres.URL("postgres"))
	if err != nil {
		return err
	}
	if distant.Host, err = e.delay(distant.Host, databaseDistance); err != nil {
		return err
	}
	c := &consumers{&pass{environment: e, options: o}, distant.String()}
	if o.inbox {
		err = c.measureInbox(ctx, out)
	}
	if o.effect && err == nil {
		err = c.measureEffects(ctx, out)
	}
	return err
}

// handlers returns the applications with a transaction for each event: that of the release, if there is one, and today's.
func (c *consumers) handlers() (list []application) {
	if c.options.released != "" {
		list = append(list, application{name: filepath.Base(c.options.released), released: true})
	}
	return append(list, application{name: "handler"})
}

// whileConsuming runs the instances of an application while do runs. An instance that ends cancels the context.
func (c *consumers) whileConsuming(ctx context.Context, a application, do func(context.Context) error) error {
	if err := c.exec(ctx, emptyInbox); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	program, args := c.options.consumer, []string{"-postgres", c.distant, "-nats", c.natsURL, "-batches=" + strconv.FormatBool(a.batches)}
	if a.released {
		program = filepath.Join(c.options.released, "bench-consumer")
	}
	if a.workers > 0 {
		args = append(args, "-workers", strconv.Itoa(a.workers))
	}
	if a.instances > 0 {
		args = append(args, "-subject", partitioned)
	}
	for i := range max(1, a.instances) {
		cmd := exec.Command(program, args...)
		cmd.Env = cleanEnv()
		proc, err := startProcess(c.held, fmt.Sprint("consumer-", i), cmd)
		if err != nil {
			return err
		}
		defer proc.kill()
		go func() {
			<-proc.gone
			cancel(proc.endedEarly())
		}()
	}
	if err := errors.Join(do(ctx), context.Cause(ctx)); err != nil {
		return fmt.Errorf("%s: %w", a.name, err)
	}
	return nil
}

// until waits until a query returns true.
func (c *consumers) until(ctx context.Context, what, query string, args ...any) error {
	for end := time.Now().Add(stuck); time.Now().Before(end); <-time.After(5 * lookInterval) {
		var done bool
		if err := c.sql.QueryRow(ctx, query, args...).Scan(&done); done || err != nil {
			return err
		}
	}
	return fmt.Errorf("wait until %s: not within %v", what, stuck)
}

// histories holds the ids of each aggregate's events, in their order.
type histories map[string][]string

func (h histories) beginWith(applied histories) error {
	for aggregate, ids := range applied {
		if all := h[aggregate]; len(ids) > len(all) || !slices.Equal(ids, all[:len(ids)]) {
			return fmt.Errorf("check effects: the %d of %s are not its first events, each once and in order", len(ids), aggregate)
		}
	}
	return nil
}

// published reads the first n events of the stream.
func (c *consumers) published(ctx context.Context, n int) (histories, error) {
	messages, err := readStream(ctx, c.conn, n)
	h := histories{}
	for _, m := range messages {
		aggregate := m.Header.Get("Tidegate-Aggregate-Id")
		h[aggregate] = append(h[aggregate], m.Header.Get(nats.MsgIdHdr))
	}
	return h, err
}

// checkEffects returns an error if an event was skipped, repeated or applied out of order.
func (c *consumers) checkEffects(ctx context.Context, stream histories) error {
	rows, err := c.sql.Query(ctx, "SELECT aggregate, id FROM effect ORDER BY n")
	if err != nil {
		return err
	}
	var aggregate, id string
	applied := histories{}
	_, err = pgx.ForEachRow(rows, []any{&aggregate, &id}, func() error {
		applied[aggregate] = append(applied[aggregate], id)
		return nil
	})
	return errors.Join(err, stream.beginWith(applied))
}
