package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// spillPace is the time between a stored event and the next insert.
const spillPace = 20 * time.Millisecond

// backfill is a way to fill a table that is not published, beside a bridge.
type backfill struct {
	name, kind string
	// memory is logical_decoding_work_mem of the bridge's role.
	memory string
	// batch is the number of rows in a transaction.
	batch int
}

// disturbance is the worst that a backfill has caused.
type disturbance struct {
	pause time.Duration
	// files and memory are the bytes of the spill files and of the walsender.
	files, memory int64
}

// measureSpill measures how long events wait beside each kind of backfill.
func measureSpill(ctx context.Context, o *options, out io.Writer) error {
	backfills := []backfill{
		{"one transaction", "wal", "64MB", o.rows},
		{"batches of 10,000 rows", "wal", "64MB", 10_000},
		{"logical_decoding_work_mem = 1GB", "wal", "1GB", o.rows},
		{"polling", "poll", "64MB", o.rows},
	}
	results := make([]struct{ pauses, files, memory []float64 }, len(backfills))
	for range o.rounds {
		for i, b := range backfills {
			d, err := b.measure(ctx, *o)
			if err != nil {
				return fmt.Errorf("%s: %w", b.name, err)
			}
			r := &results[i]
			r.pauses = append(r.pauses, d.pause.Seconds())
			r.files = append(r.files, float64(d.files)/(1<<20))
			r.memory = append(r.memory, float64(d.memory)/(1<<20))
		}
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "%d rows\tlongest pause, s\tspill files, MiB\twalsender, MiB\t\n", o.rows)
	for i, r := range results {
		fmt.Fprintf(w, "%s\t%s\t%.0f\t%.0f\t\n", backfills[i].name, ranged(2, r.pauses), slices.Max(r.files), slices.Max(r.memory))
	}
	return w.Flush()
}

// measure uses new servers, so that the WAL of the turns does not pile up.
func (b backfill) measure(ctx context.Context, o options) (d disturbance, err error) {
	e, err := prepare(ctx, &o)
	if err != nil {
		return d, err
	}
	defer func() { err = errors.Join(err, e.close()) }()
	proc, err := b.startBridge(ctx, e, &o)
	if err != nil {
		return d, err
	}
	group, running := errgroup.WithContext(ctx)
	written := make(chan struct{})
	group.Go(func() error {
		defer close(written)
		return b.write(running, e, o.rows)
	})
	group.Go(func() error { return d.watch(running, e, proc, written) })
	if err := group.Wait(); err != nil || b.kind == "poll" {
		return d, err
	}
	pid, err := e.walsender(ctx, spillSource)
	d.memory = peakBytes(pid)
	return d, err
}

// spillSource is the name of the database, the slot and the stream.
const spillSource = "postgres"

// startBridge returns when the bridge has published an event.
func (b backfill) startBridge(ctx context.Context, e *environment, o *options) (*process, error) {
	if err := e.buildBridge(ctx, o); err != nil {
		return nil, err
	}
	index := strings.Replace(outboxsql.PollingIndex("public.outbox", event.Field{Column: "aggregate_id"}, "seq", true), "CONCURRENTLY", "", 1)
	script := fmt.Sprintf(costTable+`;
CREATE TABLE other (n int, note text);
CREATE ROLE bridge LOGIN SUPERUSER;
ALTER ROLE bridge SET logical_decoding_work_mem = '%s'`, 0, index, b.memory)
	if err := e.execIn(ctx, spillSource, script); err != nil {
		return nil, err
	}
	bridge := costRun{costSetup: costSetup{kind: b.kind}, database: spillSource}
	proc, err := bridge.start(e, o)
	if err != nil {
		return nil, err
	}
	e.closers = append(e.closers, func() error { proc.kill(); return nil })
	return proc, poll(ctx, "wait for a first event", proc, func() (bool, error) {
		if err := retry.Sleep(ctx, spillPace); err != nil {
			return false, err
		}
		stream, err := e.js.Stream(ctx, spillSource)
		publishes := err == nil && stream.CachedInfo().State.Msgs > 0
		return publishes, insertStamped(ctx, e.sql, 0)
	})
}

func (b backfill) write(ctx context.Context, e *environment, rows int) error {
	var statements []string
	for left := rows; left > 0; left -= b.batch {
		statements = append(statements, fmt.Sprintf("INSERT INTO other SELECT n, repeat('x', 100) FROM generate_series(1, %d) n", min(left, b.batch)))
	}
	return e.execIn(ctx, spillSource, strings.Join(statements, ";\n"))
}

// watch commits one event after another, and waits until each is stored. The last one follows the backfill.
func (d *disturbance) watch(ctx context.Context, e *environment, proc *process, written <-chan struct{}) error {
	stream, err := e.js.Stream(ctx, spillSource)
	if err != nil {
		return err
	}
	for aggregate, last := 1, false; !last; aggregate++ {
		select {
		case <-written:
			last = true
		case <-time.After(spillPace):
		}
		if err := insertStamped(ctx, e.sql, aggregate); err != nil {
			return err
		}
		committed := time.Now()
		err := poll(ctx, "wait for an event", proc, func() (bool, error) {
			d.files = max(d.files, e.spillBytes())
			m, err := stream.GetLastMsgForSubject(ctx, fmt.Sprint(spillSource, ".", aggregate))
			if errors.Is(err, jetstream.ErrMsgNotFound) {
				return false, retry.Sleep(ctx, spillPace)
			}
			if err != nil {
				return false, err
			}
			d.pause = max(d.pause, m.Time.Sub(committed))
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (e *environment) spillBytes() (sum int64) {
	files, _ := filepath.Glob(filepath.Join(e.postgres.DataDir(), "pg_replslot", spillSource, "*.spill"))
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			sum += info.Size()
		}
	}
	return sum
}
