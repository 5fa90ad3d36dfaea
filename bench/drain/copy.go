package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	eventRate    = 200 // a second, during a copy
	eventSubject = "outbox.event"
	copyTimeout  = 10 * time.Minute
)

// measureCopies compares the first copy of a table with the same rows from the slot.
func (p *pass) measureCopies(ctx context.Context, out io.Writer) error {
	const fromSlot = "from the slot"
	turns, bridges := []turn{{fromSlot, backlogs[1].sql}}, map[string]rival{}
	for _, r := range p.options.bridges() {
		turns, bridges[r.name] = append(turns, turn{name: r.name}), r
	}
	peaks, waits, copies := map[string][]float64{}, map[string][]float64{}, map[string]result{}
	fmt.Fprintf(out, "A copy of %d rows, beside %d outbox events a second\n", p.options.rows, eventRate)
	err := p.takeTurns(ctx, out, "rows/s", turns, func(ctx context.Context, t turn) (rate float64, err error) {
		if t.name == fromSlot {
			rate, err = p.drainChanges(ctx, t)
			peaks[t.name] = append(peaks[t.name], float64(p.peak>>20))
			return rate, err
		}
		f, p99, err := p.copyRows(ctx, bridges[t.name])
		peaks[t.name], waits[t.name] = append(peaks[t.name], float64(f.PeakBytes>>20)), append(waits[t.name], p99.Seconds()*1000)
		copies[t.name] = result{Rounds: append(copies[t.name].Rounds, f)}
		return f.RowsPerSec, err
	})
	if err != nil {
		return err
	}
	for _, t := range turns {
		if fmt.Fprintf(out, "  %-15s peak %s MiB", t.name, ranged(0, peaks[t.name])); t.name != fromSlot {
			c := copies[t.name]
			fmt.Fprintf(out, ", p99 of the events %s ms; CPU µs/row: own %.1f, nats-server %.1f, queries %.1f", ranged(0, waits[t.name]), c.median(cpuPerRow),
				c.median(func(f figures) float64 { return f.perRow(f.NATSCPU) }), c.median(func(f figures) float64 { return f.perRow(f.QueryCPU) }))
		}
		fmt.Fprintln(out)
	}
	return nil
}

// copyRows returns the rate and memory of a table's first copy, and how long outbox events take meanwhile.
func (p *pass) copyRows(ctx context.Context, r rival) (f figures, p99 time.Duration, err error) {
	rows := p.options.rows
	if err := p.newOrders(ctx, rows, eventSubject); err != nil {
		return f, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	err = p.withBridge(r, func(proc *process) error {
		began, err := p.awaitMarker(ctx, proc, "snapshot_begin", func() {})
		if err != nil {
			return err
		}
		bridge, nats := follow(proc.pid()), p.followNATS()
		queries, err := p.queryCPU(ctx, "tidegate%copy")
		if err != nil {
			return err
		}
		var ended time.Time
		var took []time.Duration
		group, running := errgroup.WithContext(ctx)
		copying, over := context.WithCancel(running)
		defer over()
		group.Go(func() (err error) {
			defer over()
			ended, err = p.awaitMarker(running, proc, "snapshot_end", queries.look) // the backend ends with the copy
			bridge.look()
			nats.look()
			return err
		})
		group.Go(func() error { return p.commitEvents(running, copying.Done()) })
		group.Go(func() (err error) { took, err = p.receiveEvents(running); return err })
		if err := group.Wait(); err != nil {
			return err
		}
		if stored, err := p.stored(ctx); err != nil || int(stored) != rows+2+len(took) {
			return errors.Join(err, fmt.Errorf("the stream holds %d messages for %d rows and %d events", stored, rows, len(took)))
		}
		slices.Sort(took)
		f, p99 = timed(rows, ended.Sub(began)), took[len(took)*99/100]
		f.PeakBytes, f.CPU, f.NATSCPU, f.QueryCPU = peakBytes(proc.pid()), bridge.cpu, nats.cpu, queries.cpu
		return nil
	})
	return f, p99, errors.Join(err, p.dropSlot(ctx, p.slot))
}

// awaitMarker returns when a marker of the table was stored. It calls sample while it waits.
func (p *pass) awaitMarker(ctx context.Context, proc *process, marker string, sample func()) (at time.Time, err error) {
	stream, err := p.js.Stream(ctx, streamName)
	if err != nil {
		return at, err
	}
	err = poll(ctx, "wait for "+marker, proc, func() (bool, error) {
		<-time.After(lookInterval)
		sample()
		m, err := stream.GetLastMsgForSubject(ctx, "outbox.table."+marker+".$all")
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return false, nil
		}
		if err == nil {
			at = m.Time
		}
		return true, err
	})
	return at, err
}

// commitEvents commits events whose payload is the time before their INSERT. The last is of type last, and follows end.
func (p *pass) commitEvents(ctx context.Context, end <-chan struct{}) error {
	err := p.exec(ctx, "SET synchronous_commit = on") // else the walsender gets the commit up to 0.4 s later
	began := time.Now()
	for n, kind := int64(0), "event"; err == nil && kind != "last"; n++ {
		select {
		case <-end:
			kind = "last"
		default:
		}
		if err = retry.AtRate(ctx, began, n, eventRate); err == nil {
			_, err = p.sql.Exec(ctx, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1::bigint, $2, to_jsonb($3::bigint))",
				n, kind, time.Now().UnixNano())
		}
	}
	return err
}

// receiveEvents returns how long each event of commitEvents took to a consumer.
func (p *pass) receiveEvents(ctx context.Context) (took []time.Duration, err error) {
	consumer, err := p.js.OrderedConsumer(ctx, streamName, jetstream.OrderedConsumerConfig{FilterSubjects: []string{eventSubject}})
	if err != nil {
		return nil, err
	}
	messages, err := consumer.Messages()
	if err != nil {
		return nil, err
	}
	defer messages.Stop()
	for last := -1; last < 0 || len(took) <= last; {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return nil, err
		}
		sent, err := strconv.ParseInt(string(m.Data()), 10, 64)
		if err == nil && m.Headers().Get("Tidegate-Event-Type") == "last" {
			last, err = strconv.Atoi(m.Headers().Get("Tidegate-Aggregate-Id"))
		}
		if err != nil {
			return nil, err
		}
		took = append(took, time.Since(time.Unix(0, sent)))
	}
	return took, nil
}
