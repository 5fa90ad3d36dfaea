package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

const (
	// resumeRows is the size of the backlog of -resume, unless -rows is given.
	resumeRows = 10_000
	// earlierRows is how many rows a bridge publishes before it is stopped.
	earlierRows = 100
)

// restart holds the moments of one start, by the clock of this machine.
type restart struct {
	started, slotTaken, firstRow, lastRow time.Time
}

// span is a column of the report of -resume.
type span struct {
	name string
	of   func(restart) time.Duration
}

var slotSpans = []span{
	{"start to slot", func(r restart) time.Duration { return r.slotTaken.Sub(r.started) }},
	{"slot to first row", func(r restart) time.Duration { return r.firstRow.Sub(r.slotTaken) }},
}

var rowSpans = []span{
	{"start to first row", func(r restart) time.Duration { return r.firstRow.Sub(r.started) }},
	{"start to last row", func(r restart) time.Duration { return r.lastRow.Sub(r.started) }},
}

// measureResume measures how soon a bridge that was stopped publishes the backlog that has been written since.
func measureResume(ctx context.Context, o *options, out io.Writer) (err error) {
	e, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.close()) }()
	if err := e.buildBridge(ctx, o); err != nil {
		return err
	}

	fmt.Fprintf(out, "Resuming a backlog of %d rows, 100 a transaction; %d rounds, in turn. %s\n", o.rows, o.rounds, o.describe())
	for _, kind := range o.kinds {
		if err := e.compareRestarts(ctx, o, kind, out); err != nil {
			return err
		}
	}
	return nil
}

func (e *environment) compareRestarts(ctx context.Context, o *options, kind string, out io.Writer) error {
	bridges := o.bridges()
	restarts := make([][]restart, len(bridges))
	for round := range o.rounds {
		for i, bridge := range bridges {
			r, err := e.resume(ctx, o, kind, bridge)
			if err != nil {
				return fmt.Errorf("%s, %s, round %d: %w", bridge.name, kind, round+1, err)
			}
			restarts[i] = append(restarts[i], r)
		}
	}
	return writeRestarts(out, kind, bridges, restarts)
}

// resume is one turn. The bridge first publishes a few rows and is stopped, so that NATS has its checkpoint and records.
func (e *environment) resume(ctx context.Context, o *options, kind string, bridge rival) (r restart, err error) {
	s := shape{perTx: 100, size: o.size}
	s.rows = earlierRows
	b, err := e.fill(ctx, s)
	if err != nil {
		return r, err
	}
	if err := e.emptyStream(ctx); err != nil {
		return r, err
	}
	p := &pass{environment: e, backlog: b, options: o, slot: backlogSlot, kind: kind}
	if kind == kindPoll {
		if err := p.prepareForPolling(ctx); err != nil {
			return r, err
		}
	}
	if _, err := p.publishFrom(ctx, bridge, 1); err != nil {
		return r, err
	}

	b.rows += o.rows
	if err := e.addRows(ctx, earlierRows+1, b.rows, s); err != nil {
		return r, err
	}
	if err := b.check(ctx); err != nil {
		return r, err
	}
	if r, err = p.publishFrom(ctx, bridge, earlierRows+1); err != nil || kind == kindPoll {
		return r, err
	}
	return r, e.dropSlot(ctx, p.slot)
}

// prepareForPolling replaces the slot of the backlog by an index of unpublished rows.
func (p *pass) prepareForPolling(ctx context.Context) error {
	if _, err := p.sql.Exec(ctx, outboxsql.PollingIndex("public.outbox", event.Field{Column: "aggregate_id"}, "seq", true)); err != nil {
		return fmt.Errorf("make the index: %w", err)
	}
	return p.dropSlot(ctx, p.slot)
}

// publishFrom runs a bridge until the stream has all rows. first is the stream sequence of the first row that it has to publish.
func (p *pass) publishFrom(ctx context.Context, bridge rival, first uint64) (r restart, err error) {
	cmd, err := p.bridgeCommand(bridge)
	if err != nil {
		return r, err
	}
	r.started = time.Now()
	proc, err := startProcess(p.held, bridge.name, cmd)
	if err != nil {
		return r, err
	}
	defer proc.kill()
	if r.slotTaken, err = p.awaitBacklog(ctx, proc); err != nil {
		return r, err
	}

	stream, err := p.js.Stream(ctx, streamName)
	if err != nil {
		return r, fmt.Errorf("look at stream: %w", err)
	}
	m, err := stream.GetMsg(ctx, first)
	if err != nil {
		return r, fmt.Errorf("read the first row: %w", err)
	}
	r.firstRow, r.lastRow = m.Time, stream.CachedInfo().State.LastTime
	return r, proc.stop()
}

// awaitBacklog waits until the stream has exactly the rows of the backlog. With polling, slotTaken is zero.
func (p *pass) awaitBacklog(ctx context.Context, proc *process) (slotTaken time.Time, err error) {
	if p.kind == kindPoll {
		return slotTaken, p.awaitStored(ctx, proc, p.rows)
	}
	if _, slotTaken, err = p.awaitWalsender(ctx, p.slot, proc); err != nil {
		return slotTaken, err
	}
	_, err = p.watchBridge(ctx, proc)
	return slotTaken, err
}

// writeRestarts prints the milliseconds of each bridge, and the ratios of the first bridge to the others, round by round.
func writeRestarts(out io.Writer, kind string, bridges []rival, restarts [][]restart) error {
	spans := rowSpans
	if kind == kindSlot {
		spans = slices.Concat(slotSpans, rowSpans)
	}
	fmt.Fprintln(out)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "%s, ms\t", kind)
	for _, span := range spans {
		fmt.Fprintf(w, "%s\t", span.name)
	}
	fmt.Fprintln(w)

	for i, bridge := range bridges {
		fmt.Fprintf(w, "%s\t", bridge.name)
		for _, span := range spans {
			var took []float64
			for _, r := range restarts[i] {
				took = append(took, span.of(r).Seconds()*1000)
			}
			fmt.Fprintf(w, "%s\t", ranged(0, took))
		}
		fmt.Fprintln(w)
	}

	for i := 1; i < len(bridges); i++ {
		fmt.Fprintf(w, "%s / %s\t", bridges[0].name, bridges[i].name)
		for _, span := range spans {
			var ratios []float64
			for round, r := range restarts[i] {
				ratios = append(ratios, span.of(restarts[0][round]).Seconds()/span.of(r).Seconds())
			}
			fmt.Fprintf(w, "%s\t", ranged(2, ratios))
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}
