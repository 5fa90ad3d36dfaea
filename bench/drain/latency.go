package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	warmUp     = 300 * time.Millisecond // at the start of a turn, not counted
	committers = 4                      // sessions that commit
)

// during returns how many things happen at a rate per second.
func during(d time.Duration, rate int) int { return int(d.Seconds() * float64(rate)) }

// delays are the times from commit to consumer of one bridge at one rate, a p50 and a p99 for each round.
type delays struct {
	rate     int
	bridge   string
	p50, p99 []float64 // ms
	// cpu is what the bridge, its PostgreSQL sessions and nats-server use for an event, in µs.
	cpu []float64
	// bridgeCPU, postgresCPU and natsCPU are its three parts.
	bridgeCPU, postgresCPU, natsCPU []float64
}

// addCPU records the CPU time of one round, which is given in seconds for all of its events.
func (d *delays) addCPU(events int, bridge, postgres, nats float64) {
	perEvent := 1e6 / float64(events)
	d.cpu = append(d.cpu, (bridge+postgres+nats)*perEvent)
	d.bridgeCPU = append(d.bridgeCPU, bridge*perEvent)
	d.postgresCPU = append(d.postgresCPU, postgres*perEvent)
	d.natsCPU = append(d.natsCPU, nats*perEvent)
}

// measureLatency lets each bridge publish single rows that are committed at fixed rates. It measures the time from when the commit
// returned until a consumer has the event.
func measureLatency(ctx context.Context, o *options, say func(string, ...any), out io.Writer) (err error) {
	e, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.close()) }()
	if err := e.buildBridge(ctx, o); err != nil {
		return err
	}
	first := o.shapes[0]
	first.rows = 1
	b, err := e.fill(ctx, first)
	if err != nil {
		return err
	}
	var results []*delays
	for _, rate := range o.rates {
		for _, r := range o.bridges() {
			results = append(results, &delays{rate: rate, bridge: r.name})
		}
	}
	for round := range o.rounds {
		for i, d := range results {
			r := o.bridges()[i%(1+len(o.rivals))]
			p := &pass{environment: e, backlog: b, options: o, round: round + 1, slot: fmt.Sprintf("latency_%d_%d", round, i)}
			var took []time.Duration
			nats := e.followNATS()
			sessionsBefore := endedChildrenSeconds(e.postgres.PID())
			err := p.whileStreaming(ctx, r, func() (err error) {
				if err := p.awaitFirstEvent(ctx); err != nil {
					return err
				}
				took, err = p.commitAndReceive(ctx, d.rate)
				return err
			})
			if err != nil {
				return fmt.Errorf("%s at %d commits a second: %w", r.name, d.rate, err)
			}
			nats.look()
			sessions := endedChildrenSeconds(e.postgres.PID()) - sessionsBefore
			for _, writer := range p.writersCPU {
				sessions -= writer
			}
			d.addCPU(during(warmUp+o.duration, d.rate), p.bridgeCPU, sessions, nats.cpu)
			slices.Sort(took)
			d.p50 = append(d.p50, took[len(took)/2].Seconds()*1000)
			d.p99 = append(d.p99, took[len(took)*99/100].Seconds()*1000)
			say("round %d: %-10s %5d commits/s: p50 %.2f ms, p99 %.2f ms", round+1, d.bridge, d.rate, d.p50[round], d.p99[round])
		}
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "commits/s\tbridge\tp50 ms (min to max)\tp99 ms (min to max)\tCPU µs/event\tof the bridge\tof PostgreSQL\tof nats-server\t")
	for _, d := range results {
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t\n", d.rate, d.bridge, ranged(2, d.p50), ranged(2, d.p99),
			ranged(0, d.cpu), ranged(0, d.bridgeCPU), ranged(0, d.postgresCPU), ranged(0, d.natsCPU))
	}
	return w.Flush()
}

// whileStreaming runs a bridge, with a new slot and an empty stream, while do runs.
func (p *pass) whileStreaming(ctx context.Context, r rival, do func() error) error {
	if err := p.emptyStream(ctx); err != nil {
		return err
	}
	if _, err := p.sql.Exec(ctx, "SELECT pg_create_logical_replication_slot($1, 'pgoutput')", p.slot); err != nil {
		return fmt.Errorf("make slot: %w", err)
	}
	cmd, err := p.bridgeCommand(r)
	if err != nil {
		return err
	}
	proc, err := startProcess(p.held, r.name, cmd)
	if err != nil {
		return err
	}
	defer proc.kill()
	if _, _, err := p.awaitWalsender(ctx, p.slot, proc); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	p.bridgeCPU = cpuSeconds(proc.pid())
	if err := proc.stop(); err != nil {
		return err
	}
	return p.dropSlot(ctx, p.slot)
}

// awaitFirstEvent commits a row that is not measured, and waits for its message. A bridge may have its walsender long before it publishes.
func (p *pass) awaitFirstEvent(ctx context.Context) error {
	consumer, err := p.js.CreateConsumer(ctx, streamName, jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy})
	if err != nil {
		return err
	}
	if _, err := p.sql.Exec(ctx, `INSERT INTO `+tableName(0)+` (aggregate_type, aggregate_id, event_type, payload)
		VALUES ('order', 'first', 'OrderPlaced', '{}')`); err != nil {
		return err
	}
	if _, err := consumer.Next(jetstream.FetchMaxWait(stuck)); err != nil {
		return fmt.Errorf("wait for the first event: %w", err)
	}
	return p.js.DeleteConsumer(ctx, streamName, consumer.CachedInfo().Name)
}

// commitAndReceive commits rows at a rate, and receives their events.
func (p *pass) commitAndReceive(ctx context.Context, rate int) ([]time.Duration, error) {
	rows := during(warmUp+p.options.duration, rate)
	committed, received := make([]time.Time, rows), make([]time.Time, rows)
	consumer, err := p.js.OrderedConsumer(ctx, streamName, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return nil, err
	}
	done := make(chan struct{})
	left := rows
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		now := time.Now()
		if n, err := strconv.Atoi(string(m.Data())); err == nil && received[n].IsZero() {
			received[n] = now
			if left--; left == 0 {
				close(done)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	defer consuming.Stop()
	var commits errgroup.Group
	began := time.Now()
	for first := range committers {
		commits.Go(func() error {
			conn, err := p.postgres.Connect(ctx, "postgres")
			if err != nil {
				return err
			}
			defer conn.Close(context.WithoutCancel(ctx))
			if _, err := conn.Exec(ctx, "SET synchronous_commit = on"); err != nil { // else the walsender gets the commit up to 0.4 s later
				return err
			}
			for n := first; n < rows; n += committers {
				if err := retry.AtRate(ctx, began, int64(n), float64(rate)); err != nil {
					return err
				}
				if _, err := conn.Exec(ctx, `INSERT INTO `+tableName(0)+` (aggregate_type, aggregate_id, event_type, payload)
					VALUES ('order', $1, 'OrderPlaced', to_jsonb($2::int))`, strconv.Itoa(n%p.options.aggregates), n); err != nil {
					return err
				}
				committed[n] = time.Now()
			}
			p.writersCPU[first] = cpuSeconds(int(conn.PgConn().PID()))
			return nil
		})
	}
	if err := commits.Wait(); err != nil {
		return nil, err
	}
	select {
	case <-done:
	case <-time.After(stuck):
		return nil, fmt.Errorf("%d of %d events did not arrive within %v", left, rows, stuck)
	}
	var took []time.Duration
	for n := during(warmUp, rate); n < rows; n++ {
		took = append(took, max(0, received[n].Sub(committed[n]))) // the event can be faster than the answer to the commit
	}
	return took, nil
}
