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

	"github.com/tidegate-cdc/tidegate/internal/process/retry"
)

const (
	eventRate    = 200 // a second, during a copy
	eventSubject = "outbox.event"
	copyTimeout  = 10 * time.Minute
)

// copyRows prints the time and memory of a table's first copy, and how long outbox events take meanwhile.
func (p *pass) copyRows(ctx context.Context, out io.Writer, rows int) error {
	if err := p.newOrders(ctx, rows, eventSubject); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	err := p.withBridge(func(proc *process) error {
		began, err := p.awaitMarker(ctx, proc, "snapshot_begin")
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
			ended, err = p.awaitMarker(running, proc, "snapshot_end")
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
		fmt.Fprintf(out, "  %8d rows: %.0f rows/s, %d MiB; %d events: p50 %d ms, p99 %d ms\n", rows, timed(rows, ended.Sub(began)).RowsPerSec,
			peakBytes(proc.pid())>>20, len(took), took[len(took)/2].Milliseconds(), took[len(took)*99/100].Milliseconds())
		return nil
	})
	return errors.Join(err, p.dropSlot(ctx, p.slot))
}

// awaitMarker returns when a marker of the table was stored.
func (p *pass) awaitMarker(ctx context.Context, proc *process, marker string) (at time.Time, err error) {
	stream, err := p.js.Stream(ctx, streamName)
	if err != nil {
		return at, err
	}
	err = poll(ctx, "wait for "+marker, proc, func() (bool, error) {
		<-time.After(lookInterval)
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
