package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const commitRate = 100 // the producer's transactions a second

const insertEvents = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
	SELECT 'order', 'order-' || floor(random() * $2::int), 'OrderPlaced', to_jsonb(repeat('x', $3::int - 2)) FROM generate_series(1, $1::int)`

// effectDelays is the rate, and the p50 and p99 in milliseconds, of the events that were committed after $1.
const effectDelays = `SELECT count(*) / extract(epoch FROM max(at) - $1), percentile_disc(0.5) WITHIN GROUP (ORDER BY s) * 1000,
		percentile_disc(0.99) WITHIN GROUP (ORDER BY s) * 1000
	FROM effect, pg_xact_commit_timestamp(xmin) AS at, extract(epoch FROM at - committed) AS s WHERE committed > $1`

// chain is a producer, a bridge and an application, with the figures of each round.
type chain struct {
	application
	offered        int // events a second
	rate, p50, p99 []float64
}

// measureEffects prints the rate of effects, and the time from the producer's commit to the consumer's.
func (c *consumers) measureEffects(ctx context.Context, out io.Writer) (err error) {
	s := shape{perTx: 1, size: c.options.size}
	s.rows = 1
	if c.backlog, err = c.fill(ctx, s); err != nil {
		return err
	}
	var chains []*chain
	for _, a := range c.handlers() {
		chains = append(chains, &chain{application: a, offered: 500})
	}
	for _, offered := range []int{5000, 15_000} {
		chains = append(chains, &chain{application: application{name: "batches", batches: true}, offered: offered})
	}
	for round := range c.options.rounds {
		for i, ch := range chains {
			c.slot = fmt.Sprintf("effect_%d_%d", round, i)
			if err := c.runChain(ctx, ch); err != nil {
				return err
			}
		}
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "From commit to effect\toffered/s\teffects/s\tp50 ms\tp99 ms\t")
	for _, ch := range chains {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t\n", ch.name, ch.offered, ranged(0, ch.rate), ranged(1, ch.p50), ranged(1, ch.p99))
	}
	return w.Flush()
}

func (c *consumers) runChain(ctx context.Context, ch *chain) error {
	// Without synchronous_commit, the walsender gets a commit up to 0.4 s later.
	if err := c.exec(ctx, "SET synchronous_commit = on", "TRUNCATE outbox"); err != nil {
		return err
	}
	bridge := rival{name: nameBridge}
	if ch.released {
		bridge.program = filepath.Join(c.options.released, "tidegate")
	}
	var began time.Time
	c.rows = 0
	err := c.whileStreaming(ctx, bridge, func() error {
		return c.whileConsuming(ctx, ch.application, func(ctx context.Context) error {
			if err := c.produce(ctx, ch.offered, warmUp); err != nil {
				return err
			}
			began = time.Now()
			return c.produce(ctx, ch.offered, c.options.duration)
		})
	})
	if err != nil {
		return err
	}
	stream, err := c.published(ctx, c.rows)
	if err != nil {
		return err
	}
	var rate, p50, p99 float64
	err = errors.Join(c.checkEffects(ctx, stream), c.sql.QueryRow(ctx, effectDelays, began).Scan(&rate, &p50, &p99))
	ch.rate, ch.p50, ch.p99 = append(ch.rate, rate), append(ch.p50, p50), append(ch.p99, p99)
	return err
}

// produce commits events at a rate, and waits for their effects.
func (c *consumers) produce(ctx context.Context, rate int, d time.Duration) error {
	began := time.Now()
	for n := range during(d, commitRate) {
		if err := retry.AtRate(ctx, began, int64(n), commitRate); err != nil {
			return err
		}
		if _, err := c.sql.Exec(ctx, insertEvents, rate/commitRate, c.aggregates, c.payload); err != nil {
			return err
		}
		c.rows += rate / commitRate
	}
	return c.until(ctx, "every event is applied", "SELECT count(*) >= $1 FROM effect", c.rows)
}
