package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/jackc/pgx/v5"
)

// evenShares is true if each of $1 instances made the latest effects of $2 partitions.
const evenShares = `SELECT count(*) = $1 FROM (
	SELECT FROM effect WHERE n IN (SELECT max(n) FROM effect GROUP BY subject) GROUP BY instance HAVING count(*) = $2) AS even`

// effectRate is the number of effects per second from $1 to $2, or to the end of the backlog of $3 events if that came first.
const effectRate = `SELECT count(*) FILTER (WHERE at > $1) / extract(epoch FROM CASE WHEN count(*) = $3 THEN max(at) ELSE $2 END - $1)
	FROM effect, pg_xact_commit_timestamp(xmin) AS at WHERE at <= $2`

// measureInbox prints how fast applications apply a stream that the bridge has filled, with one aggregate and with many.
func (c *consumers) measureInbox(ctx context.Context, out io.Writer) error {
	alone := append(c.handlers(), application{name: "batches", batches: true})
	if err := c.raceApplications(ctx, out, 1, alone); err != nil {
		return err
	}
	shared := []application{
		{name: "1 instance", instances: 1},
		{name: "3 instances", instances: 3},
		{name: "1 x 2 workers", instances: 1, workers: 2},
		{name: "3 x 2 workers", instances: 3, workers: 2}, // these leave CPU time spare
	}
	return c.raceApplications(ctx, out, max(c.options.aggregates, 100), append(alone, shared...)) // no partition is empty
}

// raceApplications compares each application with the first, and several instances with one.
func (c *consumers) raceApplications(ctx context.Context, out io.Writer, aggregates int, list []application) error {
	stream, err := c.fillStream(ctx, aggregates)
	if err != nil {
		return err
	}
	results, trips := make([]result, len(list)), make([][]float64, len(list))
	for range c.options.rounds {
		for i, a := range list {
			rate, trip, err := c.applyBacklog(ctx, a)
			if err != nil {
				return err
			}
			if err := c.checkEffects(ctx, stream); err != nil {
				return fmt.Errorf("%s: %w", a.name, err)
			}
			results[i], trips[i] = result{a.name, append(results[i].Rounds, figures{RowsPerSec: rate})}, append(trips[i], trip)
		}
	}
	fmt.Fprintf(out, "Applying a backlog of %d events; aggregates: %d\n", c.rows, aggregates)
	for i, r := range results {
		q := compare(r, results[0])
		if list[i].instances > 1 {
			q = compare(r, results[i-1])
		}
		fmt.Fprintf(out, "  %-13s %24s events/s, %.2f (%.2f to %.2f) of %s; round trip %s ms\n",
			r.Name, ranged(0, r.column(rowsPerSec)), q.Median, q.Min, q.Max, q.To, ranged(2, trips[i]))
	}
	return nil
}

func (c *consumers) fillStream(ctx context.Context, aggregates int) (_ histories, err error) {
	s := shape{perTx: 100, size: c.options.size}
	s.aggregates, c.slot = aggregates, fmt.Sprint("inbox_", aggregates)
	if c.backlog, err = c.fill(ctx, s); err != nil {
		return nil, err
	}
	f, err := c.bridge(ctx, rival{name: nameBridge})
	if err := errors.Join(err, c.dropSlot(ctx, backlogSlot)); err != nil {
		return nil, err
	}
	c.rows = f.Rows
	return c.published(ctx, c.rows)
}

// applyBacklog returns the events per second once all instances work, and the milliseconds of a round trip meanwhile.
func (c *consumers) applyBacklog(ctx context.Context, a application) (rate, trip float64, err error) {
	var began, ended time.Time
	err = c.whileConsuming(ctx, a, func(ctx context.Context) error {
		err := c.until(ctx, "an event is applied", "SELECT EXISTS (SELECT FROM effect)")
		if err == nil && a.instances > 0 {
			err = c.until(ctx, "the partitions are shared evenly (raise -rows)", evenShares, a.instances, partitions/a.instances)
		}
		if err != nil {
			return err
		}
		<-time.After(warmUp)
		began = time.Now()
		trip, err = c.roundTrip(ctx)
		ended = time.Now()
		return err
	})
	if err == nil {
		err = c.sql.QueryRow(ctx, effectRate, began, ended, c.rows).Scan(&rate)
	}
	if err == nil && rate <= 0 {
		err = fmt.Errorf("%s applied nothing in its turn: raise -rows", a.name)
	}
	return rate, trip, err
}

// roundTrip pings the distant database for the duration of a turn, and returns the median in milliseconds.
func (c *consumers) roundTrip(ctx context.Context) (float64, error) {
	conn, err := pgx.Connect(ctx, c.distant)
	if err != nil {
		return 0, err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	var trips []float64
	for end := time.Now().Add(c.options.duration); time.Now().Before(end); <-time.After(2 * lookInterval) {
		sent := time.Now()
		if err := conn.Ping(ctx); err != nil {
			return 0, err
		}
		trips = append(trips, time.Since(sent).Seconds()*1000)
	}
	_, median, _ := spread(trips)
	return median, nil
}
